"""Limits the processor time of a process with a cgroup of version 1 or 2."""

import contextlib
import dataclasses
import itertools
import os
from collections.abc import Iterator
from pathlib import Path

from nodes import Failure

# The least quota that the kernel takes. Short pieces keep the pauses of a limited process short.
PIECE_US = 1_000
NUMBERS = itertools.count(1)


@dataclasses.dataclass(frozen=True)
class Cgroup:
    folder: Path
    version: int

    @contextlib.contextmanager
    def child(self) -> Iterator[Cgroup]:
        """Makes a cgroup below this one, and removes it at the end. Its processes must have ended by then."""
        child = Cgroup(self.folder / f"quorate-bench-{os.getpid()}-{next(NUMBERS)}", self.version)
        try:
            child.folder.mkdir()
        except PermissionError:
            raise Failure(f"needs root, to make cgroups in {self.folder}") from None
        except OSError as error:
            raise Failure(f"cannot make a cgroup in {self.folder}: {error.strerror}") from None
        try:
            yield child
        finally:
            child.folder.rmdir()

    def add(self, pid: int) -> None:
        self.write("cgroup.procs", pid)

    @contextlib.contextmanager
    def limited(self, share: float) -> Iterator[None]:
        """Gives the cgroup this share of one core, until the block ends."""
        period_us = round(PIECE_US / share)
        if self.version == 1:
            self.write("cpu.cfs_period_us", period_us)
        name, quota, no_quota = ("cpu.cfs_quota_us", PIECE_US, -1) if self.version == 1 else ("cpu.max", f"{PIECE_US} {period_us}", "max")
        self.write(name, quota)
        try:
            yield
        finally:
            self.write(name, no_quota)

    def write(self, name: str, value: object) -> None:
        try:
            (self.folder / name).write_text(str(value))
        except OSError as error:
            raise Failure(f"cannot write {value} to {self.folder / name}: {error.strerror}") from None


def nearest(proc: Path = Path("/proc/self")) -> Cgroup:
    """Returns the cgroup of this process, or the nearest one above it, whose children can have processor quotas."""
    # Version 2 has an empty list of controllers.
    entries = (line.split(":", 2) for line in (proc / "cgroup").read_text().splitlines())
    paths = {name: Path(path.lstrip("/")) for _, names, path in entries for name in names.split(",")}
    for _, mount, kind, options, *_ in map(str.split, (proc / "mounts").read_text().splitlines()):
        if kind == "cgroup" and "cpu" in options.split(","):
            # A container can have its own cgroup at the top of the mount.
            for folder in upwards(Path(mount), paths["cpu"]):
                if (folder / "cpu.cfs_quota_us").exists():
                    return Cgroup(folder, 1)
        elif kind == "cgroup2":
            # Only the root can both have processes and pass a controller on, so the new cgroups usually lie beside ours.
            for folder in upwards(Path(mount), paths.get("", Path())):
                passed_on = folder / "cgroup.subtree_control"
                if passed_on.exists() and "cpu" in passed_on.read_text().split():
                    return Cgroup(folder, 2)
    raise Failure("needs the cpu controller of cgroups: mount it (version 1), or write +cpu to cgroup.subtree_control (version 2)")


def upwards(mount: Path, path: Path) -> list[Path]:
    return [mount / it for it in (path, *path.parents)]
