"""Installs the pinned versions of the applications' libraries once, under target/apps."""

import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Collection
from pathlib import Path

from nodes import Failure

HERE = Path(__file__).resolve().parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", HERE.parents[1] / "target")).resolve()
PACKAGES = TARGET / "apps"
REDIS = TARGET / "references/redis/bin"
GO_PROGRAM = PACKAGES / "tests-apps-go"
# The libraries compile faster without optimization and debug information.
GO_FLAGS = ["-gcflags=all=-N -l -dwarf=false"]
# Short runs on few cores gain nothing from a parallel collector or the second compiler.
JAVA_FLAGS = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"]


def require(program: str, package: str) -> None:
    if shutil.which(program) is None:
        raise Failure(f"{program} not found: install {package}")


def install_once(manifest: Path, *commands: list[str]) -> None:
    """Runs the commands in the language's package folder, unless it holds this manifest's versions already."""
    folder = PACKAGES / manifest.parent.name
    stamp = folder / "installed"
    # Python's packages work only with the release of Python that installed them.
    versions = f"{sys.implementation.cache_tag}\n{manifest.read_text()}"
    if stamp.exists() and stamp.read_text() == versions:
        return
    print(f"installing {manifest.relative_to(HERE)}", file=sys.stderr)
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    shutil.copy(manifest, folder)
    for command in commands:
        if subprocess.run(command, cwd=folder, stdout=subprocess.DEVNULL).returncode != 0:
            raise Failure(f"{' '.join(command)} failed in {folder}")
    stamp.write_text(versions)


def run(*command: object, folder: Path) -> None:
    words = [str(word) for word in command]
    if subprocess.run(words, cwd=folder, stdin=subprocess.DEVNULL, stdout=sys.stderr).returncode != 0:
        raise Failure(f"{' '.join(words)} failed in {folder}")


def build_path(project: Path) -> Path:
    return PACKAGES / "-".join(project.relative_to(HERE.parents[1]).parts)


def build_go(project: Path) -> Path:
    """Vets a module, and returns its program. Go's own caches hold the libraries."""
    require("go", "Go 1.27")
    run("go", "vet", *GO_FLAGS, folder=project)
    run("go", "build", *GO_FLAGS, "-buildvcs=false", "-o", build_path(project), folder=project)
    return build_path(project)


def build_java(project: Path) -> None:
    """Builds a Maven project, unless its files are unchanged."""
    files = [project / "pom.xml", *sorted(file for file in (project / "src").rglob("*") if file.is_file())]
    digest = hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()
    stamp = build_path(project) / "installed"
    if stamp.exists() and stamp.read_text() == digest:
        return
    require("mvn", "Maven 3.10 and Java 25")
    print(f"building {project.relative_to(HERE.parents[1])}", file=sys.stderr)
    # Maven would keep the older versions of libraries.
    shutil.rmtree(build_path(project), ignore_errors=True)
    run("env", f"MAVEN_OPTS={' '.join(JAVA_FLAGS)}", "mvn", "-q", "-B", "package", f"-Dbuild={build_path(project)}", folder=project)
    stamp.write_text(digest)


def java_command(project: Path, main_class: str) -> list[str]:
    return ["java", *JAVA_FLAGS, "-cp", f"{build_path(project)}/classes:{build_path(project)}/lib/*", main_class]


def install(languages: Collection[str]) -> None:
    if "ruby" in languages:
        require("ruby", "ruby-sidekiq")
    if "php" in languages:
        require("php", "php-cli and php-predis")
    if "python" in languages:
        pip = "bin/python -m pip install --disable-pip-version-check --no-compile --no-deps -r requirements.txt"
        install_once(HERE / "python/requirements.txt", [sys.executable, "-m", "venv", "."], pip.split())
    if "rq2" in languages:
        pip = "-m pip install --disable-pip-version-check --no-compile --no-deps -r requirements.txt --target packages"
        install_once(HERE / "rq2/requirements.txt", [str(PACKAGES / "python/bin/python"), *pip.split()])
    if "node" in languages:
        require("npm", "Node.js 26")
        npm = "npm install --ignore-scripts --omit=optional --no-audit --no-fund --no-package-lock"
        install_once(HERE / "node/package.json", npm.split())
    if "go" in languages:
        build_go(HERE / "go")
    if "java" in languages:
        build_java(HERE / "java")


def variables() -> dict[str, str]:
    """Returns the environment variables by which an application finds its libraries."""
    return {
        "PATH": f"{PACKAGES}/python/bin:{os.environ['PATH']}",
        "PYTHONPATH": str(HERE / "python"),
        "PYTHONPYCACHEPREFIX": str(PACKAGES / "bytecode"),
        "NODE_PATH": str(PACKAGES / "node/node_modules"),
        "PYTHONDONTWRITEBYTECODE": "",
    }
