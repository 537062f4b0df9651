"""Installs the pinned versions of the applications' libraries once, under target/apps."""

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


def require(program: str, package: str) -> None:
    if shutil.which(program) is None:
        raise Failure(f"{program} not found: install {package}")


def install_once(manifest: Path, *commands: list[str]) -> None:
    """Runs the commands in the language's package folder, unless it holds this manifest's versions already."""
    folder = PACKAGES / manifest.parent.name
    stamp = folder / "installed"
    if stamp.exists() and stamp.read_text() == manifest.read_text():
        return
    print(f"installing {manifest.relative_to(HERE)}", file=sys.stderr)
    folder.mkdir(parents=True, exist_ok=True)
    shutil.copy(manifest, folder)
    for command in commands:
        if subprocess.run(command, cwd=folder, stdout=subprocess.DEVNULL).returncode != 0:
            raise Failure(f"{' '.join(command)} failed in {folder}")
    shutil.copy(manifest, stamp)


def install(languages: Collection[str]) -> None:
    if "ruby" in languages:
        require("sidekiq", "ruby-sidekiq")
    if "php" in languages:
        require("php", "php-cli and php-predis")
    if "python" in languages:
        pip = "bin/python -m pip install --disable-pip-version-check --no-compile --no-deps -r requirements.txt"
        install_once(HERE / "python/requirements.txt", [sys.executable, "-m", "venv", "."], pip.split())
    if "node" in languages:
        require("npm", "nodejs and npm")
        npm = "npm install --ignore-scripts --omit=optional --no-audit --no-fund --no-package-lock"
        install_once(HERE / "node/package.json", npm.split())


def variables() -> dict[str, str]:
    """Returns the environment variables by which an application finds its libraries."""
    return {
        "PATH": f"{PACKAGES}/python/bin:{os.environ['PATH']}",
        "PYTHONPATH": str(HERE / "python"),
        "PYTHONPYCACHEPREFIX": str(PACKAGES / "bytecode"),
        "NODE_PATH": str(PACKAGES / "node/node_modules"),
        "PYTHONDONTWRITEBYTECODE": "",
    }
