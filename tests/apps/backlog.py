"""A queue's backlog grows beyond the nodes' memory, and its workers drain it. The leader dies during both."""

import contextlib
import os
from collections.abc import Callable
from pathlib import Path

from applications import HERE, Application, celery_worker, node, python
from bed import Bed
from cluster import NODES, Cluster, ask, info
from journal import Journal
from nodes import Failure, wait_until
from scenario import Program

MIB = 1 << 20
MEMORY_BYTES, BACKLOG_BYTES = 192 * MIB, 288 * MIB
# Each job has this many random bytes in Base64, which LZ4 cannot shrink, and a digest that its worker checks.
NOISE_BYTES = 18_000
BATCH_JOBS = 500
# No program uses the node that dies, so none has a reason for an error, a lost job or a repeated one.
VICTIM, *SURVIVORS = NODES
SIDEKIQ = HERE / "ruby/sidekiq_backlog.rb"
# The first key of each is the list of waiting jobs.
BACKLOG_APPLICATIONS = {
    "sidekiq": Application(["ruby", SIDEKIQ], ["sidekiq", "-c", "5", "-r", SIDEKIQ], queue_keys="queue:default"),
    "celery": Application(python("celery_backlog"), celery_worker("celery_backlog", "solo"), queue_keys="celery"),
    "bullmq": Application(node("bullmq-backlog"), [*node("bullmq-backlog"), "worker"], queue_keys="bull:jobs:wait bull:jobs:active"),
}


def figure(port: int, name: str) -> int:
    if (text := info(port, "memory").get(name)) is None:
        raise Failure(f"node {port} does not report {name}")
    return int(text)


class SmallCluster(Cluster):
    """Nodes that spill. The test bed kills one that exceeds its memory."""

    def __init__(self, folder: Path, bed: Bed) -> None:
        self.bed = bed
        super().__init__(folder)

    def launcher(self, node: int) -> list[str]:
        machine = self.bed.machine(self.folder / f"data-{node}", can_freeze=False)
        self.bed.limit_memory(machine, MEMORY_BYTES)
        return machine.launcher

    def flags(self, node: int) -> list[str]:
        return ["--spill=yes", "--memory-reserve=32mb"]

    def check(self) -> None:
        super().check()
        for port in NODES:
            if "errorstat_OOM" in info(port, "errorstats"):
                raise Failure(f"node {port} answered OOM")

    def spilled_bytes(self, port: int) -> int:
        """Returns the size of a node's spill files: the smaller of its own figure and that of the file system."""
        found = 0
        for path in (self.folder / f"data-{port}").rglob("*.spill"):
            with contextlib.suppress(FileNotFoundError):
                found += path.stat().st_blocks * 512
        return min(found, figure(port, "spill_disk_bytes"))


class Backlog:
    def __init__(self, application: Application, cluster: SmallCluster) -> None:
        self.application, self.cluster, self.journal = application, cluster, Journal(cluster.folder)
        self.programs: list[Program] = []
        self.job_count = 0

    def run(self) -> str:
        self.fill()
        size = figure(SURVIVORS[0], "used_memory")
        spilled = {port: self.cluster.spilled_bytes(port) // MIB for port in NODES}
        if min(spilled.values()) < (size - MEMORY_BYTES) // MIB:
            raise Failure(f"the backlog has {size // MIB} MiB, but the nodes have only these MiB on disk: {spilled}")
        self.drain()
        if repeated := self.journal.repeated():
            raise Failure(f"{len(repeated)} jobs ran more than once: {sorted(repeated)[:10]}")
        counts = {name: [figure(port, f"spill_{name}") for port in SURVIVORS] for name in ("reads", "waits", "stalls")}
        if not all(counts["reads"]):
            raise Failure(f"a node has read nothing from its spill files: {counts}")
        return (f"{self.job_count} jobs done once, {self.cluster.kills} kills; {size // MIB} MiB in nodes of {MEMORY_BYTES // MIB} MiB, "
                f"{min(spilled.values())} MiB on disk; " + ", ".join(f"{max(own)} {name}" for name, own in counts.items()))

    def fill(self) -> None:
        self.start("client", [*self.application.client, "client"])
        while (size := figure(SURVIVORS[0], "used_memory")) < BACKLOG_BYTES:
            self.push_batch(kills_leader=size > MEMORY_BYTES and not self.cluster.kills)
        for client in self.programs:
            client.finish()
        # It starts with more data than memory, and catches up.
        self.cluster.start(VICTIM)

    def push_batch(self, kills_leader: bool) -> None:
        if kills_leader:
            self.cluster.elect(VICTIM)
        jobs = range(self.job_count, self.job_count + BATCH_JOBS)
        self.job_count = jobs.stop
        for job in jobs:
            if kills_leader and job == jobs[BATCH_JOBS // 2]:
                self.cluster.kill(VICTIM)
            self.programs[job % len(self.programs)].send(job)
        self.wait(f"{jobs.stop} jobs in the queue", lambda: self.length() >= jobs.stop)

    def drain(self) -> None:
        self.cluster.elect(VICTIM)
        self.start("worker", self.application.worker)
        self.wait("a fifth of the jobs to be done", lambda: self.length() < self.job_count * 4 // 5)
        self.cluster.elect(VICTIM)
        self.cluster.kill(VICTIM)
        if not self.length():
            raise Failure("the queue was empty before the leader died")
        self.cluster.start(VICTIM)
        self.wait("an empty queue at each node", lambda: all(self.application.is_drained(port) for port in NODES))
        self.wait("every job to be done", lambda: not self.journal.missing(range(self.job_count)))

    def start(self, role: str, command: object) -> None:
        self.programs = [Program(command, port, self.cluster.folder / f"{role}-{port}.log") for port in SURVIVORS]

    def length(self) -> int:
        if not (reply := ask(SURVIVORS[0], f"LLEN {self.application.queue_keys.split()[0]}")).startswith(":"):
            raise Failure(f"LLEN got {reply or 'no reply'}")
        return int(reply[1:])

    def wait(self, what: str, condition: Callable[[], bool]) -> None:
        def checked() -> bool:
            is_met = condition()
            self.cluster.check()
            for program in self.programs:
                program.check()
            return is_met

        wait_until(what, checked, pause_seconds=0.2)


def run_backlog(name: str, folder: Path) -> str:
    os.environ.update(JOBS="0", JOB_MILLISECONDS="0", NOISE_BYTES=str(NOISE_BYTES))
    with contextlib.closing(Bed()) as bed:
        cluster = SmallCluster(folder, bed)
        try:
            return Backlog(BACKLOG_APPLICATIONS[name], cluster).run()
        finally:
            # A node's last words explain more than a client's error.
            cluster.check()
