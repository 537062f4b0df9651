"""Processes, networks and waiting, for all suites."""

import functools
import itertools
import json
import os
import re
import shlex
import subprocess
import tempfile
import unittest
import urllib.error
import urllib.request
from pathlib import Path

from nodes import OPENER, Process, serve_command, wait_until

if os.environ.get("OUTER_NETWORK") in (None, os.readlink("/proc/self/ns/net")):
    raise SystemExit("these tests change mounts and networks: start them with packaging/tests/run")

QUORATE = os.environ["QUORATE"]
OUTPUT = Path(os.environ["OUTPUT"])
PACKAGING = Path(__file__).resolve().parent.parent
DOCS = PACKAGING.parent / "docs"
PATIENCE_SECONDS = 90
# In a suite named *_ipv6, the hosts have no IPv4 address.
ONLY_IPV6 = "ONLY_IPV6" in os.environ


def host_port(address: str, port: int) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def attempt(*command, timeout=2 * PATIENCE_SECONDS, **options):
    """Runs a command. Its `stdout` includes standard error."""
    return subprocess.run([str(word) for word in command], text=True, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, timeout=timeout, **options)


def run(*command, code=0, **options):
    """Runs a command that must exit with `code`, and returns its output."""
    result = attempt(*command, **options)
    assert result.returncode == code, f"{shlex.join(result.args)}: exit {result.returncode}\n{result.stdout}"
    return result.stdout


def json_of(output):
    """Parses the document that follows the lines of progress."""
    return json.loads(output[output.index("{"):])


def wrapper(path: Path, flag: str) -> Path:
    """Builds a program that runs ours. It is static or dynamic as the compiler's flag says, whichever ours is."""
    path.parent.mkdir(parents=True, exist_ok=True)
    source = f'#include <unistd.h>\nint main(int count, char **words) {{ return execv("{QUORATE}", words); }}'
    run("cc", flag, "-xc", "-", "-o", path, input=source)
    return path


def libraries(program: str | Path) -> list[str]:
    """Returns the files that a program loads. A static one has none."""
    return re.findall(r"/\S+", attempt("ldd", program).stdout)


def copy_libraries(program: str | Path, root: Path) -> None:
    """Copies the files that a program loads into an image, where the loader finds them without a cache."""
    for library in libraries(program):
        # A newer GCC has its libgcc outside the system's folders.
        target = root / (library[1:] if library.startswith(("/lib", "/usr/lib")) else f"usr/lib/{Path(library).name}")
        target.parent.mkdir(parents=True, exist_ok=True)
        run("cp", library, target)


def guide(heading, page="operating/production.md"):
    """Returns the shell commands under a heading of the manual."""
    section = (DOCS / page).read_text().split(f"# {heading}\n")[1].split("\n##")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.S)


def check_notices(text):
    """Checks for Lua, a crate, the C code within a crate, and the absence of the tests' crates."""
    for part in ("Lua.org, PUC-Rio", "rustls 0.", "Apache License", "Microsoft Corporation, Daan Leijen"):
        assert part in text, f"the notices lack {part}"
    assert "proptest" not in text, "the notices name a crate of the tests"


def wait_for(look, is_good=bool):
    return wait_until("a good result", look, is_good, PATIENCE_SECONDS, pause_seconds=0.2)


def wait_for_text(look, *parts):
    return wait_for(look, lambda text: all(part in text for part in parts))


def get(url, accept="*/*"):
    """Returns the status and the body. The status is None if nobody answers."""
    try:
        with OPENER.open(urllib.request.Request(url, headers={"Accept": accept}), timeout=10) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()
    except OSError as error:
        return None, str(error)


class Case(unittest.TestCase):
    """A test with a directory in memory. Its processes end with it."""

    maxDiff = None

    def setUp(self):
        self.directory = Path(tempfile.mkdtemp(dir="/run"))
        self.directory.chmod(0o755)

    def spawn(self, name, command):
        self.log(name).write_text("")
        process = Process(command, self.log(name))
        self.addCleanup(process.end)
        return process

    def log(self, name):
        return OUTPUT / f"{type(self).__name__}-{name}.log"


class Host:
    """A network namespace on a bridge that the test is connected to as well."""

    PREFIX, MASK = ("2001:db8::", "/64 nodad") if ONLY_IPV6 else ("192.0.2.", "/24")
    HUB = f"{PREFIX}1"
    numbers = itertools.count(2)

    @staticmethod
    @functools.cache
    def make_hub():
        run("ip", "-batch", "-", input=f"link add hub address 02:00:00:00:00:01 up type bridge\naddress add {Host.HUB}{Host.MASK} dev hub\n")

    def __init__(self):
        number = next(Host.numbers)
        self.name, self.address = f"host{number}", f"{Host.PREFIX}{number}"
        Host.make_hub()
        run("ip", "-batch", "-", input=f"netns add {self.name}\n"
            f"link add {self.name} up master hub type veth peer eth0 netns {self.name}\n")
        run("ip", "-n", self.name, "-batch", "-",
            input=f"link set lo up\nlink set eth0 up\naddress add {self.address}{Host.MASK} dev eth0\n")
        self.enter = ["nsenter", f"--net=/run/netns/{self.name}"]


class LocalShard:
    """A shard of one node on the loopback interface. All but the first wait to be added."""

    def __init__(self, case: Case, number: int) -> None:
        self.address, self.peer, self.admin = (f"127.0.0.1:{port + number}" for port in (7100, 8100, 9100))
        flags = ["--cluster-name", f"orders-{number}", "--admin-bind", self.admin, "--peer-bind", self.peer,
                 "--direct-bind", f"127.0.0.1:{10100 + number}", "--wal-segment-size", "4MiB", "--max-entry-size", "2MiB"]
        flags += ["--shard-of", "127.0.0.1:8101"] * (number > 1)
        self.process = case.spawn(f"shard-{number}", serve_command(
            QUORATE, 1, 7100 + number, [8100 + number], case.directory / f"shard-{number}", *flags))
        wait_for(lambda: get(f"http://{self.admin}/readyz")[0] == 200)

    def tool(self, name: str, *arguments: str, code: int = 0) -> str:
        return str(run(QUORATE, name, "--cluster", self.address, *arguments, code=code))

    def get(self, path: str) -> str:
        return str(get(f"http://{self.admin}{path}")[1])


class LocalNode:
    """One of three nodes on the loopback interface, with a small disk of its own."""

    def __init__(self, case, number, *flags):
        self.case, self.number, self.flags = case, number, flags
        self.address, self.admin = f"127.0.0.1:700{number}", f"127.0.0.1:900{number}"
        self.disk = case.directory / f"disk{number}"
        run("mount", "--mkdir", "-t", "tmpfs", "-o", "size=64m", "disk", self.disk)
        self.start()

    def start(self):
        self.process = self.case.spawn(self.number, serve_command(
            QUORATE, self.number, 7000 + self.number, (8001, 8002, 8003), self.disk / "data", "--cluster-name", "orders",
            "--admin-bind", self.admin, "--wal-segment-size", "2MiB", "--max-entry-size", "1MiB", *self.flags))

    def kill(self):
        self.process.end()

    def tool(self, name, *arguments, **options):
        return run(QUORATE, name, "--cluster", self.address, *arguments, **options)

    def get(self, path, **options):
        return get(f"http://{self.admin}{path}", **options)[1]

    def settle(self):
        """Waits until all nodes have caught up, and returns the status."""
        return json_of(self.tool("status", "--wait", "caught-up", "--json"))
