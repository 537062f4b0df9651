"""Runs the applications on one cluster under one fault after another, and collects the findings."""

import collections
import random
import time
from collections.abc import Callable, Iterable, Iterator

import growth
import judges
import uses
from ballast import Ballast
from clients import CALLS, Failed, Worker
from faults import FAULTS, Harm, Scene
from jobs import Queues
from nodes import Failure
from zones import MIB, REQUEST_TIMEOUT_SECONDS, Node, Zones

# The time in which the signals must show a fault. It has room for an election and a busy machine.
SIGNAL_SECONDS = REQUEST_TIMEOUT_SECONDS + 4
# A node names slow reads of its spill files for ten seconds after the last one.
SPILL_SIGNAL_SECONDS = SIGNAL_SECONDS + 10
RECOVERY_SECONDS = 60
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

    def run(self, faults: Iterable[tuple[str, float]], backlog_bytes: int) -> None:
        """Takes each fault's name, and the seconds that it lasts at least."""
        self.zones.start()
        nodes = self.zones.nodes
        queues = Queues(nodes, backlog_bytes, self.report)
        applications: list[uses.Application] = [queues]
        if self.zones.spills:
            self.ballast = Ballast(self.zones)
            self.zones.level_ballast = self.ballast.level
            applications.append(self.ballast)
            self.say(f"each shard has {self.zones.ballast_bytes // MIB} MiB of ballast")
        applications += uses.prepare(nodes)
        rest_seconds = len(nodes) / STEPS_PER_SECOND
        self.workers = [Worker(step, node, rest_seconds, self.report) for it in applications for step in it.steps for node in nodes]
        watchers = [Worker(self.watch_readiness, shard[0], 0.2, self.report) for shard in self.zones.shards]
        for worker in self.workers + watchers:
            worker.start()
        is_whole = self.recover() and all(self.suffer(*fault, queues) for fault in faults)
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

    def suffer(self, name: str, seconds: float, queues: Queues) -> bool:
        """Causes one fault, heals it and judges it. Returns false if the cluster does not recover."""
        scene = Scene(self.zones, self.source.sample(self.source.choice(self.zones.shards), 3), queues)
        self.phase = f"{name} (leader: {scene.leader})"
        terms, harm, began = self.zones.terms(), scene.harm, time.monotonic()
        try:
            FAULTS[name](scene)
        except (Failure, Failed, OSError) as failure:
            self.report(f"progress: {failure}")
        wrong = await_none(lambda: judges.signals(scene.members, harm), SIGNAL_SECONDS)
        if (left := began + min(seconds, harm.seconds_max) - time.monotonic()) > 0:
            time.sleep(left)
            wrong = wrong or [f"later, {it}" for it in judges.signals(scene.members, harm)]
        self.report(*(f"health: {it}" for it in wrong))
        self.zones.heal()
        is_whole = self.recover()
        for shard, (before, after) in enumerate(zip(terms, self.zones.terms(), strict=True), 1):
            if after > before and shard not in harm.electing:
                self.report(f"election: the term of shard {shard} rose from {before} to {after}, although its leader worked")
        if self.unready and not harm.is_outage:
            self.report(f"health: no node was ready in the shards {sorted(self.unready)}")
        self.unready.clear()
        memory = max(node.memory_bytes() for node in self.zones.nodes if node.process)
        disk = max(node.disk_bytes() for node in self.zones.nodes)
        self.say(f"{self.judge_calls(harm)}; memory {memory // MIB} MiB, disk {disk // MIB} MiB")
        if disk > growth.DISK_BYTES_MAX:
            self.report(f"growth: a data directory takes {disk // MIB} MiB, and {growth.DISK_BYTES_MAX // MIB} suffice")
        if self.ballast:
            self.report(*(f"spill: {it}" for it in await_none(self.ballast.findings, SPILL_SIGNAL_SECONDS)))
        for node in self.samples:
            self.measure(node)
        return is_whole

    def measure(self, node: Node) -> None:
        try:
            self.samples[node].append(growth.Sample.of(node, self.zones.ballast_bytes))
        except KeyError as field:
            return self.report(f"health: {node} does not report {field}")
        self.say(f"series of {node}: {self.samples[node][-1]}")
        if len(self.samples[node]) % TREND_SAMPLES == 0:
            self.say_trends(node)

    def say_trends(self, node: Node) -> None:
        if len(self.samples[node]) >= TREND_SAMPLES:
            self.say(f"trends of {node}: " + "; ".join(text for text, _ in growth.trends(self.samples[node])))

    def recover(self) -> bool:
        """Waits until the signals are good and every client is served. So no call spans two faults."""
        restarted: set[Node] = set()

        def troubles() -> Iterator[str]:
            for node in self.zones.nodes:
                if node.process and node.process.poll() is not None:
                    self.report(f"exit: {node} ended with code {node.process.returncode}: {node.process.last_words()}")
                    node.kill()
                    if node not in restarted:
                        restarted.add(node)
                        node.start()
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
