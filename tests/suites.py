"""Fetches the test suites of client libraries, and runs them through a follower in a network namespace."""

import fcntl
import os
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from nodes import Failure, Process, await_roles, fields, in_namespaces, request, wait_until

HERE = Path(__file__).resolve().parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", HERE.parent / "target")).resolve()
REDIS_PY = "8.2.1"
# `quorate dev` serves clients on this port and the next ones, three for each shard.
PORT = 7001
SUITE_SECONDS_MAX = 900


def quiet(*command: object, folder: Path) -> None:
    words = [str(word) for word in command]
    folder.mkdir(parents=True, exist_ok=True)
    outcome = subprocess.run(words, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if outcome.returncode != 0:
        reason = (outcome.stderr.strip().splitlines() or ["no reason given"])[-1]
        raise Failure(f"{' '.join(words[:3])} … failed in {folder}: {reason}")


def pip(python: Path, *arguments: object, folder: Path) -> None:
    quiet(python, "-m", "pip", "--disable-pip-version-check", *arguments, folder=folder)


def install_python(folder: Path, *requirements: Path, flags: Sequence[str] = ()) -> Path:
    """Returns a Python that has the packages which the files pin."""
    python = folder / "python/bin/python"
    # This also replaces an environment that another release of Python has made.
    if not (folder / f"python/lib/python{sys.version_info.major}.{sys.version_info.minor}").exists():
        quiet(sys.executable, "-m", "venv", "--clear", "python", folder=folder)
    for file in requirements:
        stamp = folder / f"python/installed-{file.parent.name}-{file.name}"
        if not stamp.exists() or stamp.read_text() != file.read_text():
            print(f"installing {file.relative_to(HERE.parent)}", file=sys.stderr)
            pip(python, "install", "--no-compile", "--no-deps", *flags, "-r", file, folder=folder)
            shutil.copy(file, stamp)
    return python


def fetch_source(python: Path, name: str, version: str, folder: Path) -> Path:
    """Returns the folder of a source package from PyPI. `python` must have the package's build tool."""
    source = folder / f"{name}-{version}"
    if not source.is_dir():
        print(f"fetching {source.name}", file=sys.stderr)
        pip(python, "download", "--no-deps", "--no-build-isolation", "--no-binary", name, f"{name}=={version}", folder=folder)
        quiet("tar", "xzf", folder / f"{source.name}.tar.gz", "--strip-components=1", folder=folder / "unpacked")
        (folder / "unpacked").rename(source)
    return source


def find_program() -> Path:
    program = Path(os.environ.get("QUORATE", TARGET / "release/quorate")).resolve()
    if not os.access(program, os.X_OK):
        raise Failure(f"{program} is no program: run cargo build --release, or set QUORATE")
    return program


def run_again_inside() -> None:
    """Runs this script again in namespaces of its own, with `--inside` and a folder for the nodes."""
    find_program()
    if shutil.which("unshare") is None:
        raise Failure("unshare not found: install util-linux")
    folder = tempfile.mkdtemp(prefix="quorate-clients-")
    if subprocess.run(in_namespaces(sys.executable, sys.argv[0], "--inside", folder, *sys.argv[1:])).returncode != 0:
        raise Failure(f"tests have failed; the nodes' log is in {folder}")
    shutil.rmtree(folder)


def start_loopback() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        set_flags, up = 0x8914, 1
        fcntl.ioctl(any_socket, set_flags, struct.pack("16sH14x", b"lo", up))


def start_nodes(folder: Path, shards: int = 1) -> int:
    """Returns the port of a follower in the last shard. The caller is the first process of its namespaces, so the nodes end with it."""
    start_loopback()
    # In this mode, CLUSTER answers, but redis-py's tests take no cluster client, which would go to the leader.
    flags = ["--port", PORT, "--shards", shards, "--data-dir", folder / "nodes", "--", "--redis-mode", "standalone"]
    cluster = Process([find_program(), "dev", *flags], folder / "nodes.log")
    port = await_roles(cluster, range(PORT + 3 * (shards - 1), PORT + 3 * shards))["follower"]
    wait_until("the setting", lambda: fields(request(port, "INFO", "cluster")).get("cluster_enabled") == "0")
    if shards > 1:
        wait_until("the shards", lambda: fields(request(port, "CLUSTER", "INFO")).get("cluster_size") == str(shards))
    return port


def pytest_command(python: Path) -> list[str]:
    return [str(python), "-m", "pytest", "-q", "--tb=short", "-o", "log_cli=false", "-o", "filterwarnings="]


def redis_py_options(port: int, protocol: str) -> list[str]:
    url = f"redis://127.0.0.1:{port}/0"
    return [f"--redis-url={url}", f"--redis-mod-url={url}", f"--protocol={protocol}"]


def passes(title: str, command: list[str], folder: Path, environment: dict[str, str]) -> bool:
    """Runs a suite, and prints its last line, or all of its output if it fails."""
    outcome = subprocess.run(command, cwd=folder, env=os.environ | environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                             stderr=subprocess.STDOUT, text=True, timeout=SUITE_SECONDS_MAX)
    output = outcome.stdout.strip()
    print(f"{title}: {output if outcome.returncode else output.splitlines()[-1]}", flush=True)
    return outcome.returncode == 0


def exit_with(main: Callable[[], int]) -> None:
    try:
        sys.exit(main())
    except (Failure, subprocess.TimeoutExpired) as failure:
        sys.exit(f"{sys.argv[0]}: {failure}")
    except KeyboardInterrupt:
        sys.exit(130)
