"""Runs the commands of the release workflow. Wrappers of the program stand in for its two builds."""

import os
import shutil
from pathlib import Path

import yaml  # type: ignore[import-untyped]
from support import PACKAGING, QUORATE, run, wrapper

VERSION = str(run(QUORATE, "--version")).split()[1]
JOBS = yaml.safe_load((PACKAGING.parent / ".github/workflows/release.yml").read_text())["jobs"]


class Workflow:
    def __init__(self, directory: Path, image: str) -> None:
        self.directory = directory
        self.tools, self.files, self.releases = (directory / name for name in ("workflow-tools", "dist", "releases"))
        self.tools.mkdir()
        shutil.copy(PACKAGING / "tests/gh", self.tools)
        (directory / "packaging").symlink_to(PACKAGING)
        self.variables = {"BUILD_PROGRAM": "true", "CARGO_TARGET_DIR": str(directory), "COMPRESSION": "none", "ENGINE": "docker",
                          "GITHUB_REF_NAME": f"v{VERSION}", "RELEASES": str(self.releases), "HELM_CONFIG_HOME": str(directory / "helm"),
                          "IMAGE": image, "GH_REPO": "Owner/Quorate", "REGISTRY_USER": "user", "REGISTRY_PASSWORD": "secret"}

    def replace(self, tool: str, script: str = "") -> None:
        (self.tools / tool).write_text(f"#!/bin/sh\n{script}\n")
        (self.tools / tool).chmod(0o755)

    def build(self, code: int = 0, **variables: str) -> str:
        for tool in ("rustup", "musl-gcc", "docker"):
            self.replace(tool)
        for target, flag in {f"{os.uname().machine}-unknown-linux-musl": "-static", "old-glibc": "-pie"}.items():
            wrapper(self.directory / target / "pgo/quorate", flag)
        return self.run_job("build", code, **variables)

    def run_job(self, job: str, code: int = 0, **variables: str) -> str:
        """Runs the steps of a job that call the scripts of a release."""
        script = "\n".join(step["run"] for step in JOBS[job]["steps"] if step.get("run", "").startswith("packaging/release/"))
        environment = os.environ | self.variables | variables | {"PATH": f"{self.tools}:{os.environ['PATH']}"}
        return str(run("bash", "-ec", script, env=environment, cwd=self.directory, input="", code=code, timeout=900))

    def state(self, version: str = VERSION) -> str:
        """Returns the flags that GitHub's client last gave to a release."""
        return (self.releases / f"v{version}/state").read_text()
