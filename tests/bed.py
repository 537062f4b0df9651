"""The test bed of testing/harness, for scripts: slow links, slow disks and limited memory for any program. It needs no root.

QUORATE_BED names the harness's program `quorate-bed`, if that is built already.
"""

import dataclasses
import functools
import os
import subprocess
import threading
from collections.abc import Collection
from pathlib import Path
from typing import Literal

from nodes import Failure

ROOT = Path(__file__).resolve().parents[1]
# The added time of a sync in milliseconds, or a state of `harness::Disk`.
Disk = float | Literal["hung", "frozen"]


@functools.cache
def program() -> Path:
    if "QUORATE_BED" in os.environ:
        return Path(os.environ["QUORATE_BED"])
    if subprocess.run(["cargo", "build", "--locked", "--quiet", "-p", "harness"], cwd=ROOT).returncode != 0:
        raise Failure("cargo could not build the harness, see above")
    return Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "debug/quorate-bed"


@dataclasses.dataclass(frozen=True)
class Proxy:
    number: int
    # Other nodes must dial this port.
    port: int


@dataclasses.dataclass(frozen=True)
class Machine:
    number: int
    # A command runs on the machine if these words precede it.
    launcher: list[str]


class Bed:
    def __init__(self) -> None:
        # In its own session it outlasts Ctrl-C, and removes its files when its input ends.
        self.process = subprocess.Popen([program()], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True)
        self.lock = threading.Lock()
        self.proxy_count = self.machine_count = 0

    def close(self) -> None:
        self.process.communicate()

    def free_port(self) -> int:
        return int(self.ask("port"))

    def proxy(self, peer_port: int) -> Proxy:
        self.proxy_count += 1
        return Proxy(self.proxy_count, int(self.ask("new-proxy", peer_port)))

    def set_process(self, proxy: Proxy, pid: int) -> None:
        """Names the process behind a proxy. Programs other than Quorate need this after each start."""
        self.ask("process", proxy.number, pid)

    def link(self, some: Collection[Proxy], others: Collection[Proxy], *, round_trip_ms: float = 0, mbit: float = 0,
             is_silent: bool = False, both_ways: bool = True) -> None:
        """Sets each link from `some` to `others`. A silent link holds bytes and closes back until it is set again."""
        quality: list[object] = ["silent"] if is_silent else [round(round_trip_ms * 500), round(mbit * 125_000)]
        ways = [(one.number, other.number) for one in some for other in others if one != other]
        for way in ways + [way[::-1] for way in ways if both_ways]:
            self.ask("link", *way, *quality)

    def carried_bytes(self, sender: Proxy, receiver: Proxy) -> int:
        return int(self.ask("carried", sender.number, receiver.number))

    def machine(self, data: Path, *, can_freeze: bool = True, can_delay_reads: bool = False) -> Machine:
        """Adds a machine for one process. One that can freeze makes each write take a detour, which a benchmark would notice.

        `set_reads` needs either ability.
        """
        self.machine_count += 1
        kind = "tests" if can_freeze else "reads" if can_delay_reads else "benchmarks"
        return Machine(self.machine_count, self.ask("new-machine", kind, data.resolve()).split("\t"))

    def set_disk(self, machine: Machine, disk: Disk) -> None:
        self.ask("machine", machine.number, "disk", disk if isinstance(disk, str) else round(disk * 1000))

    def set_reads(self, machine: Machine, ending: str, delay_ms: float | Literal["hung"]) -> None:
        """Delays each `pread` of the files whose names have this ending, such as ".spill". Threads wait side by side."""
        self.ask("machine", machine.number, "reads", ending, delay_ms if isinstance(delay_ms, str) else round(delay_ms * 1000))

    def read_count(self, machine: Machine) -> int:
        """Returns the number of reads in the files of `set_reads`."""
        return int(self.ask("machine", machine.number, "reads"))

    def limit_memory(self, machine: Machine, size: int) -> None:
        """Shows the process this many bytes in /proc/meminfo, and kills it if it takes more."""
        self.ask("machine", machine.number, "memory", size)

    def sync_count(self, machine: Machine) -> int:
        return int(self.ask("machine", machine.number, "syncs"))

    def ask(self, *words: object) -> str:
        assert self.process.stdin and self.process.stdout
        with self.lock:
            print(*words, sep="\t", file=self.process.stdin, flush=True)
            reply: str = self.process.stdout.readline()
        if not reply:
            raise Failure(f"the test bed ended at the request {words}")
        return reply.removesuffix("\n")
