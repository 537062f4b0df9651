"""Runs the applications on one cluster under one fault after another, and collects the findings."""

import collections
import contextlib
import os
import random
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator

import capacity
import growth
import judges
import uses
from ballast import Ballast
from clients import CALLS, Failed, Worker
from faults import FAULTS, Harm, Scene
from jobs import Queues
from loader import Loader, flood
from nodes import Failure, fields
from plan import Step
from pressure import save_all
from standbys import add_lasting_standbys
from writes import JOBS
from zones import MEMORY_BYTES, MIB, REQUEST_TIMEOUT_SECONDS, Node, Zones

# The time in which the signals must show a fault. It has room for an election and a busy machine.
SIGNAL_SECONDS = REQUEST_TIMEOUT_SECONDS + 4
# A node names slow reads of its spill files for ten seconds after the last one.
SPILL_SIGNAL_SECONDS = SIGNAL_SECONDS + 10
RECOVERY_SECONDS = 60
# The most time that a fault is prolonged for its job, and the further time in which the job must end.
OVERLAP_SECONDS, JOB_SECONDS = 25, 600
# The rate of each step of an application, over all nodes.
STEPS_PER_SECOND = 8
# The faults between two lines about the trends.
TREND_SAMPLES = 20


class Trial:
    def __init__(self, zones: Zones, label: str, source: random.Random) -> None:
        self.zones, self.label, self.source = zones, label, source
        self.began, self.phase = time.monotonic(), "start"
        self.findings: list[str] = []
        self.ballast: Ballast | None = None
        self.workers: list[Worker] = []
        self.samples: dict[Node, list[growth.Sample]] = {node: [] for node in zones.nodes if node.is_spared}
        # The shards that had no ready node at some moment of this fault.
        self.unready: set[int] = set()
        self.evictions = [capacity.Evictions() for _ in zones.shards]

    def run(self, steps: Iterable[Step], backlog_bytes: int, floods: bool) -> None:
        plan, nodes = self.zones.plan, self.zones.nodes
        # Until the flood, a bounded disk has the size that the manual asks for, also under the largest load.
        self.zones.start(self.zones.bulk_disk_bytes + 6 * max(backlog_bytes, 256 * MIB) + 1024 * MIB)
        add_lasting_standbys(self.zones)
        queues = Queues(nodes, backlog_bytes, self.report)
        applications: list[uses.Application] = [queues]
        if plan.bulk_bytes:
            self.ballast = Ballast(self.zones)
            self.zones.level_ballast = self.ballast.level
            applications.append(self.ballast)
            self.say(f"each shard has {self.zones.ballast_bytes // MIB} MiB of ballast")
            self.judge_evictions(self.rooms(maxmemory=0))
        applications += uses.prepare(self.zones)
        rest_seconds = len(nodes) / STEPS_PER_SECOND
        self.workers = [Worker(step, node, rest_seconds, self.report) for it in applications for step in it.steps for node in nodes]
        watchers = [Worker(self.watch_readiness, shard[0], 0.2, self.report) for shard in self.zones.shards]
        watchers += [Worker(self.watch_evictions, node, 1 if self.ballast else 10, self.report) for node in nodes]
        for worker in self.workers + watchers:
            worker.start()
        is_whole = self.recover(Harm()) and all(self.suffer(step, queues) for step in steps)
        self.phase = "end"
        for worker in self.workers + watchers:
            worker.is_over.set()
        for worker in self.workers + watchers:
            worker.join()
        if is_whole:
            self.judge_calls(Harm())
        for node, samples in self.samples.items():
            self.say_trends(node)
            self.report(*(f"growth: in the run's last three quarters, {node} had {it}" for it in growth.findings(samples)))
        for application in applications:
            self.verify(application)
        self.judge_evictions(self.rooms(self.zones.maxmemory()))
        if self.ballast and len(self.ballast.missed) > (count := sum(it.total for it in self.evictions)):
            self.report(f"data: {len(self.ballast.missed)} values of the ballast were missing, and {count} keys evicted")
        if plan.archive:
            self.verify_archive()
        if is_whole and floods:
            self.phase = "flood"
            if self.ballast:
                # A disk with room for the ballast would take long to fill. Two snapshots drop it from the files.
                self.ballast.delete(self.ballast.blocks)
                for _ in range(2):
                    save_all(self.zones)
            self.report(*(f"way out: {it}" for it in flood(self.zones, self.say)))

    def suffer(self, step: Step, queues: Queues) -> bool:
        """Causes one event beside its job, heals it and judges it. Returns false if the cluster does not recover."""
        scene = Scene(self.zones, queues, self.source)
        self.phase = f"{step} (leader: {scene.leader})"
        terms, harm, began = self.zones.terms(), scene.harm, time.monotonic()
        job = threading.Thread(target=self.sweep, args=[step.job, harm], daemon=True)
        job.start()
        with self.expecting_progress():
            FAULTS[step.event](scene)
        ends = began + min(step.seconds, harm.seconds_max)
        stays_in_memory = bool(step.job and JOBS[step.job].undo)
        harm.may_fill = stays_in_memory and self.zones.spills
        if not harm.unsteady:
            self.judge_signals(scene, ends)
        time.sleep(max(ends - time.monotonic(), 0))
        job.join(0 if harm.is_outage else began + min(OVERLAP_SECONDS, harm.seconds_max) - time.monotonic())
        self.zones.heal()
        for reader in scene.readers:
            with self.expecting_progress():
                reader.finish()
        harm.may_refuse |= harm.may_fill
        rooms = self.rooms(self.zones.maxmemory(), stays_in_memory)
        self.await_job(job, harm)
        is_whole = self.recover(harm)
        self.judge_evictions(rooms, harm.added_bytes)
        for shard, (before, after) in enumerate(zip(terms, self.zones.terms(), strict=True), 1):
            if after > before and shard not in harm.electing:
                self.report(f"election: the term of shard {shard} rose from {before} to {after}, although its leader worked")
        if self.unready and not harm.is_outage:
            self.report(f"health: no node was ready in the shards {sorted(self.unready)}")
        self.unready.clear()
        memory = max((node.memory_bytes() for node in self.zones.nodes if node.process and not node.has_ended()), default=0)
        disk = max(node.disk_bytes() for node in self.zones.nodes)
        self.say(f"{self.judge_calls(harm)}; memory {memory // MIB} MiB, disk {disk // MIB} MiB")
        if disk > (disk_max := growth.DISK_BYTES_MAX + self.zones.bulk_disk_bytes):
            self.report(f"growth: a data directory takes {disk // MIB} MiB, and {disk_max // MIB} suffice")
        if self.ballast:
            self.report(*(f"spill: {it}" for it in await_none(self.ballast.findings, SPILL_SIGNAL_SECONDS)))
        for node in self.samples:
            self.measure(node)
        return is_whole

    def sweep(self, job: str, harm: Harm) -> None:
        if self.ballast and job:
            loader = Loader(lambda: [it for it in self.zones.nodes if it not in harm.down + harm.unsteady])
            with self.expecting_progress("the job got "):
                self.ballast.sweep(JOBS[job], loader)

    def await_job(self, job: threading.Thread, harm: Harm) -> None:
        deadline = time.monotonic() + JOB_SECONDS
        while job.is_alive():
            if time.monotonic() > deadline:
                raise Failure(f"the job has not ended {JOB_SECONDS} s after the fault")
            self.revive(harm)
            job.join(1)

    @contextlib.contextmanager
    def expecting_progress(self, prefix: str = "") -> Iterator[None]:
        try:
            yield
        except (Failure, Failed, OSError) as failure:
            self.report(f"progress: {prefix}{failure}")

    def judge_signals(self, scene: Scene, ends: float) -> None:
        wrong = await_none(lambda: judges.signals(scene.members, scene.harm), SIGNAL_SECONDS)
        if (left := ends - time.monotonic()) > 0:
            time.sleep(left)
            wrong = wrong or [f"later, {it}" for it in judges.signals(scene.members, scene.harm)]
        self.report(*(f"health: {it}" for it in wrong))

    def rooms(self, maxmemory: int, stays_in_memory: bool = False) -> list[capacity.Room]:
        sizes = [min(node.memory_limit for node in shard) for shard in self.zones.shards]
        return [capacity.Room(it, self.zones.reserve_bytes, maxmemory, self.zones.spills and not stays_in_memory) for it in sizes]

    def judge_evictions(self, rooms: list[capacity.Room], added_bytes: float = 0) -> None:
        """Judges the evictions since the last call."""
        for shard, evictions, room in zip(self.zones.shards, self.evictions, rooms, strict=True):
            for node in shard:
                self.watch_evictions(node)
            self.report(*(f"eviction: shard {shard[0].shard} {it}" for it in evictions.judge(room, added_bytes)))

    def watch_evictions(self, node: Node) -> None:
        process = node.process
        if info := fields(node.ask("INFO", "raft", "stats", "memory")):
            count, size = int(info["evicted_keys"]), int(info["used_memory"])
            self.evictions[node.shard - 1].note(process, count, size, is_leader=info["raft_role"] == "leader")

    def judge_endings(self, harm: Harm) -> list[Node]:
        """Returns the nodes that have ended by themselves."""
        ended = [node for node in self.zones.nodes + self.zones.standbys if node.has_ended()]
        for node in ended:
            assert node.process
            code, words = node.process.returncode, node.process.last_words()
            self.report(*capacity.ending(node.name, code, words, has_served=node.has_served, may_stop=node in harm.unsteady))
            node.kill()
        return ended

    def revive(self, harm: Harm) -> None:
        """Starts the nodes that have ended. One whose start has failed gets a large machine, so that the run can go on."""
        large_bytes = 2 * (MEMORY_BYTES + self.zones.plan.bulk_bytes)
        for node in self.judge_endings(harm):
            if node.has_served or node.memory_limit < large_bytes:
                node.memory_limit = node.memory_limit if node.has_served else large_bytes
                self.zones.heal_node(node)
        for node in self.zones.nodes + self.zones.standbys:
            if node.process and not node.has_served:
                node.readiness()

    def measure(self, node: Node) -> None:
        try:
            self.samples[node].append(growth.Sample.of(node, self.zones))
        except KeyError as field:
            return self.report(f"health: {node} does not report {field}")
        self.say(f"series of {node}: {self.samples[node][-1]}")
        if len(self.samples[node]) % TREND_SAMPLES == 0:
            self.say_trends(node)

    def say_trends(self, node: Node) -> None:
        if len(self.samples[node]) >= TREND_SAMPLES:
            self.say(f"trends of {node}: " + "; ".join(text for text, _ in growth.trends(self.samples[node])))

    def recover(self, harm: Harm) -> bool:
        """Waits until the signals are good and every client is served. So no call spans two faults."""

        def troubles() -> Iterator[str]:
            self.revive(harm)
            yield from (f"the standby {it} is not ready" for it in self.zones.standbys if it.process and it.readiness() != 200)
            for shard in self.zones.shards:
                yield from judges.signals(shard, Harm())

        wrong = await_none(troubles, RECOVERY_SECONDS)
        since = time.monotonic()
        wrong = wrong or await_none(lambda: (f"{it.name} is not served" for it in self.workers if it.served_at < since), RECOVERY_SECONDS)
        self.report(*(f"recovery: after {RECOVERY_SECONDS} s, {it}" for it in wrong))
        return not wrong

    def watch_readiness(self, member: Node) -> None:
        if not any(node.readiness() == 200 for node in self.zones.shards[member.shard - 1]):
            self.unready.add(member.shard)

    def judge_calls(self, harm: Harm) -> str:
        calls = [CALLS.get() for _ in range(CALLS.qsize())]
        self.report(*judges.calls(calls, harm))
        pause = max((call.seconds for call in calls if call.node not in harm.down), default=0)
        errors = collections.Counter(call.error.split()[0] for call in calls if call.error)
        return f"pause {pause:.1f} s, " + (", ".join(f"{count} {code}" for code, count in sorted(errors.items())) or "no error")

    def verify(self, application: uses.Application) -> None:
        summary = ""
        for node in self.zones.nodes:
            try:
                summary = application.verify(node) if node.process else summary
            except (Failure, Failed) as failure:
                self.report(f"data: {type(application).__name__} at {node}: {failure}")
        self.say(summary or f"{type(application).__name__} failed")

    def verify_archive(self) -> None:
        # The leader deletes old objects meanwhile, as in production.
        command = [os.environ["QUORATE"], "archive", "verify", str(self.zones.archive)]
        if (result := subprocess.run(command, capture_output=True, text=True, timeout=JOB_SECONDS)).returncode != 0:
            self.report(f"archive: {result.stderr.strip()}")

    def report(self, *findings: str) -> None:
        self.findings += [self.say(f"FINDING {finding}") for finding in findings]

    def say(self, text: str) -> str:
        minutes, seconds = divmod(int(time.monotonic() - self.began), 60)
        line = f"{self.label} {minutes:2}:{seconds:02} {self.phase}: {text}"
        print(line + "\n", end="", flush=True)
        return line


def await_none(look: Callable[[], Iterable[str]], seconds: float) -> list[str]:
    """Waits until a look finds nothing. Otherwise returns the findings of one that began after the time."""
    deadline = time.monotonic() + seconds
    while True:
        is_last = time.monotonic() > deadline
        if not (found := list(look())) or is_last:
            return found
        time.sleep(1)
