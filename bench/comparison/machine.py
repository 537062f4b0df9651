"""The machine: its programs, its disk, its description."""

import contextlib
import ctypes
import os
import pathlib
import platform
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time

from nodes import LIBC
from nodes import Failure as Trouble

from . import steal
from .report import BUILDS

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The Debian packages that each program needs.
PACKAGES = {
    "etcd": "etcd-server",
    "protoc": "protobuf-compiler libprotobuf-dev",
    "perf": "linux-perf",
    "valgrind": "valgrind",
}
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
# What is no disk.
MEMORY_FILE_SYSTEMS = {"tmpfs", "ramfs", "devtmpfs"}
# Below the ports that kernels hand to outgoing connections, so that none of those takes a node's.
PORTS = range(12_000, 32_000)


def say(text):
    print(text, file=sys.stderr, flush=True)


def run_program(name, main):
    """Runs the main function of a program, which ends with one line if it cannot do what it is for."""

    def interrupted(*_):
        raise KeyboardInterrupt

    signal.signal(signal.SIGTERM, interrupted)
    try:
        main()
    except Trouble as trouble:
        sys.exit(f"{name}: {trouble}")
    except KeyboardInterrupt:
        sys.exit(f"{name}: interrupted; no server is left running")


def install(programs):
    """Installs the Debian packages of programs that are missing."""
    missing = [program for program in programs if shutil.which(program) is None]
    if not missing:
        return
    packages = sorted({package for program in missing for package in PACKAGES[program].split()})
    by_hand = f"install {' '.join(packages)}, or leave a system out with --systems"
    if shutil.which("apt-get") is None:
        raise Trouble(f"{', '.join(missing)} not found, and no apt-get to install it: {by_hand}")
    if os.geteuid() != 0:
        raise Trouble(f"{', '.join(missing)} not found, and only root can install it: {by_hand}")
    say(f"installing {' '.join(packages)}")
    quiet = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE, "text": True}
    environment = dict(os.environ, DEBIAN_FRONTEND="noninteractive")
    install_command = ["apt-get", "install", "-y", "-qq", "--no-install-recommends", *packages]
    with services_stay_down():
        outcome = subprocess.run(install_command, env=environment, **quiet)
        if outcome.returncode != 0:
            subprocess.run(["apt-get", "update", "-qq"], env=environment, **quiet)
            outcome = subprocess.run(install_command, env=environment, **quiet)
    if outcome.returncode != 0 or any(shutil.which(program) is None for program in missing):
        reason = (outcome.stderr.strip().splitlines() or ["no reason given"])[-1]
        raise Trouble(f"apt-get could not install {' '.join(packages)} ({reason}): {by_hand}")


@contextlib.contextmanager
def services_stay_down():
    """Debian's way to say that a package must not start its service: the servers of a benchmark are its own."""
    policy = pathlib.Path("/usr/sbin/policy-rc.d")
    if policy.exists():
        yield
        return
    policy.write_text("#!/bin/sh\nexit 101\n")
    policy.chmod(0o755)
    try:
        yield
    finally:
        policy.unlink()


def reference_path(name: str) -> pathlib.Path:
    return pathlib.Path(os.environ.get("QUORATE_TEST_REFERENCES", TARGET / "references")) / name / "bin" / f"{name}-server"


def reference(name: str) -> pathlib.Path:
    """Returns the server of Redis or Valkey that the differential tests use, and installs it if it is missing."""
    program = reference_path(name)
    if not program.exists() and subprocess.run([ROOT / "testing/harness/install-references"]).returncode != 0:
        raise Trouble(f"testing/harness/install-references could not install {program}")
    return program


def build(with_etcd, profile="release"):
    """Returns Quorate and the load generator, built unless QUORATE and QUORATE_LOAD name them."""
    # One after the other, so that neither is built with features that only the other asks for.
    return build_quorate(profile), build_generator(with_etcd)


def build_generator(with_etcd):
    return build_program("QUORATE_LOAD", "load", "quorate-load", *(["--features", "etcd"] if with_etcd else []))


def build_quorate(profile="release"):
    return build_program("QUORATE", "quorate", "quorate", profile=profile)


def build_program(variable, package, name, *flags, profile="dist"):
    if variable in os.environ:
        program = pathlib.Path(os.environ[variable]).resolve()
        if not os.access(program, os.X_OK):
            raise Trouble(f"{variable} is {program}, which is no program")
        return program
    command = ["cargo", "build", "--profile", profile, "--locked", "--quiet", "-p", package, *flags]
    say("building: " + " ".join(command))
    try:
        code = subprocess.run(command, cwd=ROOT).returncode
    except FileNotFoundError:
        raise Trouble(f"cargo not found: install Rust, or name the program by {variable}") from None
    if code != 0:
        raise Trouble(f"cargo could not build {package}, see above")
    return TARGET / profile / name


def file_system(path):
    """The type of the file system that a directory is on, and its device."""
    path, best = os.path.realpath(path), ("", "unknown", "unknown")
    for line in pathlib.Path("/proc/mounts").read_text().splitlines():
        device, mount, kind = line.split()[:3]
        inside = path == mount or path.startswith(mount.rstrip("/") + "/")
        if inside and len(mount) >= len(best[0]):
            best = (mount, kind, device)
    return best[1], best[2]


def work_folder(asked_for):
    """A new directory on a disk."""
    candidates = [asked_for] if asked_for else [tempfile.gettempdir(), "/var/tmp", str(ROOT)]
    for candidate in candidates:
        if os.path.isdir(candidate) and file_system(candidate)[0] not in MEMORY_FILE_SYSTEMS:
            return tempfile.mkdtemp(prefix="quorate-bench-", dir=candidate)
    raise Trouble(f"{', '.join(candidates)}: no directory on a disk (fsync of memory measures nothing); name one by --dir")


def sync_microseconds(folder):
    """How long fdatasync of 4 KiB more takes: the median of 200."""
    times = []
    with open(os.path.join(folder, "sync"), "wb", buffering=0) as file:
        for _ in range(200):
            file.write(b"x" * 4096)
            start = time.perf_counter()
            os.fdatasync(file.fileno())
            times.append((time.perf_counter() - start) * 1e6)
    os.unlink(file.name)
    return statistics.median(times)


def output(*command):
    try:
        done = subprocess.run(command, capture_output=True, text=True, cwd=ROOT)
    except FileNotFoundError:
        return ""
    return done.stdout.strip()


def describe(folder, systems, quorate):
    """Begins a part, and returns its machine and programs. The entry `turns` counts the turns until the next call."""
    processor = "unknown"
    for line in pathlib.Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            processor = line.split(":", 1)[1].strip()
            break
    memory = int(pathlib.Path("/proc/meminfo").read_text().split()[1])
    kind, _ = file_system(folder)
    versions = {"Quorate": output(str(quorate), "--version").removeprefix("quorate ")}
    for name in ("redis", "valkey"):
        if name in systems:
            fields = dict(word.split("=") for word in output(str(reference(name)), "--version").split() if "=" in word)
            versions[name.capitalize()] = fields["v"]
    if "etcd" in systems:
        versions["etcd"] = (output("etcd", "--version").splitlines() or ["unknown"])[0].removeprefix("etcd Version: ")
    return {
        "processor": processor,
        "cores": os.cpu_count(),
        "memory_gib": round(memory / 1024 / 1024),
        "kernel": platform.release(),
        "file_system": kind,
        "sync_us": round(sync_microseconds(folder)),
        "load_average": round(os.getloadavg()[0], 2),
        "versions": versions,
        "build": build_of(quorate),
        "date": time.strftime("%Y-%m-%d", time.gmtime()),
        "turns": steal.begin_part(),
    }


def build_of(quorate):
    """Returns the kind of build, after which Cargo and packaging/program/build name their folders. A peer's run has none."""
    folder = pathlib.Path(quorate).parent.name
    return folder if folder in BUILDS else "unknown" if folder else None


def free_ports(count, given=set()):
    """Ports of 127.0.0.1 that nobody uses, different at each call."""
    found = []
    start = os.getpid() * 37 % len(PORTS)
    for step in range(len(PORTS)):
        port = PORTS[(start + step) % len(PORTS)]
        if len(found) == count:
            break
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        if port not in given:
            found.append(port)
    given.update(found)
    return found


def cpu_seconds(pid):
    """Returns the user and system time of a process, to the nanosecond, plus that of its reaped children, to the tick."""
    clock = ctypes.c_int()
    if LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
        raise Trouble(f"process {pid} has ended")
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return time.clock_gettime(clock.value) + (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def allocated_bytes(pid: int) -> int:
    """Returns the anonymous memory of a process. The resident set also has pages of the program, which the kernel drops at any time."""
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return sum(int(status.partition(name)[2].split()[0]) for name in ("RssAnon:", "VmSwap:")) * 1024


def resident_bytes(pid):
    """The memory of a process, without what the kernel keeps for it."""
    return int(pathlib.Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def dirtied_bytes(pid):
    """What a process has caused to be written in the page cache, or None where that may not be read.

    Good for telling whether it writes at all. It is no measure of what goes to the disk: where the page cache has large folios (ext4
    since Linux 6.16) a write of 4 KiB counts as the whole folio, which is a hundred times as much.
    """
    try:
        for line in pathlib.Path(f"/proc/{pid}/io").read_text().splitlines():
            if line.startswith("write_bytes:"):
                return int(line.split()[1])
    except OSError:
        pass
    return None
