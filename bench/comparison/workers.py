"""Installs and runs the libraries that `bench/run vectors` and `bench/run search` compare with."""

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from nodes import Failure

from . import machine
from .machine import ROOT, TARGET

FOLDER, REQUIREMENTS = TARGET / "vectors", ROOT / "bench/requirements.txt"
PYTHON = FOLDER / "venv/bin/python"


@dataclass
class Worker:
    """A program that answers each line with a line, such as bench/vectors/peer.py."""

    name: str
    process: subprocess.Popen[str]
    # The process that holds the index.
    pid: int

    def read(self) -> str:
        assert self.process.stdout
        if not (line := self.process.stdout.readline()):
            raise Failure(f"the program for {self.name} has ended, see above")
        return line

    def ask(self, line: str) -> str:
        print(line, file=self.process.stdin, flush=True)
        return self.read()

    def timed(self, line: str) -> float:
        """Returns the processor seconds."""
        before = machine.cpu_seconds(self.pid)
        self.ask(line)
        return float(machine.cpu_seconds(self.pid) - before)

    def found(self) -> list[set[int]]:
        return [set(row) for row in json.loads(self.ask("found"))]


@contextlib.contextmanager
def started(name: str, command: Iterable[object]) -> Iterator[Worker]:
    """Runs a worker, and waits for its first line."""
    with subprocess.Popen([str(word) for word in command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            worker = Worker(name, process, process.pid)
            worker.read()
            yield worker
        finally:
            process.kill()


def run(what: str, *command: object) -> None:
    if subprocess.run([str(word) for word in command], cwd=ROOT).returncode != 0:
        raise Failure(f"could not {what}, see above")


def install() -> None:
    FOLDER.mkdir(parents=True, exist_ok=True)
    if not (FOLDER / f"venv/lib/python{sys.version_info.major}.{sys.version_info.minor}").exists():
        run("make a virtual environment", sys.executable, "-m", "venv", "--clear", FOLDER / "venv")
    run("install the peers", PYTHON, "-m", "pip", "install", "-q", "--disable-pip-version-check", "-r", REQUIREMENTS)


def vector_index() -> Path:
    """Returns the worker that runs Quorate's vector index without a server."""
    if "QUORATE_VECTORS" in os.environ:
        return Path(os.environ["QUORATE_VECTORS"]).resolve()
    run("build the example", "cargo", "build", "--release", "--locked", "--quiet", "-p", "quorate-search", "--example", "vectors")
    return Path(TARGET / "release/examples/vectors")


def pins() -> dict[str, str]:
    """Returns the version of each package."""
    return dict(line.split("==") for line in REQUIREMENTS.read_text().split())
