"""Runs writers side by side in one setup: through planned stops and a kill of the leader, or through the fault of a machine."""

import contextlib
import math
import os
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import outcomes
from nodes import PATIENCE_SECONDS, Failure, Node, wait_until
from outages import suffering
from outcomes import KILL, RECOVERY_SECONDS, REMOVAL, RESTART, RETURN, START, Outcome
from servers import OWN_SESSION, Control, Deployment
from setups import Setup
from suites import start_loopback
from writers import WRITERS

# Writers go on for this time after each step, because a client may stall a second time.
AFTERMATH_SECONDS = 1.0
# The fault of a machine ends after this time, even if a writer is still stuck.
FAULT_SECONDS_MAX = 40


class Running:
    """A writer's process. Its failure is only recorded, so that the other writers go on."""

    def __init__(self, name: str, folder: Path, variables: Mapping[str, str]) -> None:
        self.output, self.log = folder / f"{name}.out", folder / f"{name}.log"
        self.failure: str | None = None
        self.finished_at = math.inf
        with open(self.output, "ab") as output, open(self.log, "wb") as log:
            command = [*(OWN_SESSION if variables["ROUTE"] == "sidecar" else []), *WRITERS[name].command(name)]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=log, env={**os.environ, **variables})

    def await_round(self, after: float, step: str) -> None:
        def has_round() -> bool:
            if self.process.poll() is not None:
                raise Failure(f"exited with code {self.process.returncode} after {step}: see {self.log.name}")
            return any(event.kind == "ok" and event.time > after for event in self.events())

        self.wait(f"a round after {step}", has_round, since=after)

    def await_probes(self, after: float, step: str) -> None:
        def has_passed() -> bool:
            if self.process.poll() is not None:
                raise Failure(f"exited with code {self.process.returncode} after {step}: see {self.log.name}")
            return not outcomes.awaited_probes(self.events(), after)

        has_failed = bool(self.failure)
        self.wait(f"the probes after {step}", has_passed, since=after)
        if self.failure and not has_failed and (awaited := outcomes.awaited_probes(self.events(), after)):
            self.failure += f" ({', '.join(awaited)} did not pass)"

    def has_worked(self, after: float) -> bool:
        events = self.events()
        return any(event.kind == "ok" and event.time > after for event in events) and not outcomes.awaited_probes(events, after)

    def finish(self) -> None:
        assert self.process.stdin
        self.finished_at = time.time()
        self.process.stdin.close()
        self.wait("the final checks", lambda: self.process.poll() is not None, since=time.time())
        if not self.failure and (self.process.returncode != 0 or b"\nend\n" not in self.output.read_bytes()):
            self.failure = f"exited with code {self.process.returncode} in its final checks: see {self.log.name}"

    def events(self) -> list[outcomes.Event]:
        """A writer that finishes closes the clients of its probes, so their errors then do not count."""
        events = outcomes.parse(self.output.read_text(errors="replace"))
        return [event for event in events if event.kind != "failed" or event.time < self.finished_at]

    def wait(self, what: str, is_done: Callable[[], bool], since: float) -> None:
        if self.failure:
            return
        try:
            wait_until(what, is_done, seconds=round(since + PATIENCE_SECONDS - time.time()), pause_seconds=0.25)
        except Failure as failure:
            self.failure = str(failure)
            self.process.kill()


class Trial:
    def __init__(self, names: Sequence[str], setup: Setup, folder: Path, variables: Mapping[str, str]) -> None:
        self.beginnings = {START: 0.0}
        probes = {name: {"PROBES": "yes"} if WRITERS[name].is_recommended(setup) else {} for name in names}
        self.writers: dict[str, Running] = {}
        # A JVM's start needs much processor time, so the other writers wait for it.
        for is_java in (True, False):
            group = [name for name in names if (WRITERS[name].language == "java") == is_java]
            self.writers |= {name: Running(name, folder, {**variables, **probes[name]}) for name in group}
            began = time.time()
            for name in group:
                self.writers[name].await_round(began, "the start")
        self.await_rounds("the start")

    def begin(self, phase: str) -> None:
        self.beginnings[phase] = time.time()

    def await_rounds(self, step: str) -> None:
        """Waits until every writer works again, and still does after the aftermath."""
        for delay in (0, AFTERMATH_SECONDS):
            after = time.time() + delay
            for writer in self.writers.values():
                writer.await_round(after, step)

    def await_probes(self, after: float, step: str) -> None:
        for writer in self.writers.values():
            writer.await_probes(after, step)

    def outlast(self, fault: str) -> None:
        """Waits until everything has worked after the time for the recovery. The judge reports a writer that has not."""
        after = self.beginnings[fault] + RECOVERY_SECONDS
        writers = [writer for writer in self.writers.values() if not writer.failure]
        with contextlib.suppress(Failure):
            wait_until("the recovery", lambda: time.time() > after and all(writer.has_worked(after) for writer in writers),
                       seconds=FAULT_SECONDS_MAX, pause_seconds=0.25)

    def finish(self) -> dict[str, Outcome]:
        """Each probe must pass once more, so none can hang or stay broken after the faults."""
        self.await_probes(time.time(), "the last fault")
        for writer in self.writers.values():
            writer.finish()
        return {name: Outcome(outcomes.count(it.events(), self.beginnings), it.failure) for name, it in self.writers.items()}


def run_control(names: Sequence[str], setup: Setup, folder: Path) -> dict[str, Outcome]:
    control = Control(setup, folder)
    trial = Trial(names, setup, folder, control.variables())
    trial.begin(RESTART)
    control.restart()
    trial.await_rounds("the restart of Redis")
    return trial.finish()


def run_fault(names: Sequence[str], setup: Setup, folder: Path, fault: str) -> dict[str, Outcome]:
    """The fault hits the machine with the most clients, while its node leads."""
    start_loopback()
    deployment = Deployment(setup, folder, has_faults=True)
    victim = deployment.balanced_node() if deployment.balancer else deployment.nodes[0]
    deployment.elect(victim)
    trial = Trial(names, setup, folder, deployment.variables())
    trial.await_probes(time.time(), "the start")
    if (busiest := max(deployment.nodes, key=deployment.count_clients)) is not victim:
        deployment.elect(victim := busiest)
    trial.begin(fault)
    with suffering(fault, victim, deployment):
        trial.outlast(fault)
        trial.begin(RETURN)
    trial.await_rounds(f"the return of {victim}")
    deployment.check()
    return trial.finish()


def run_writers(names: Sequence[str], setup: Setup, folder: Path, is_quick: bool) -> dict[str, Outcome]:
    start_loopback()
    if "redis" in setup.options:
        return run_control(names, setup, folder)
    deployment = Deployment(setup, folder)
    # The manual upgrades the first shard last.
    victims = [node for shard in reversed(deployment.shards) for node in shard]
    if setup.way == "follower":
        victims.remove(deployment.nodes[-1])
    deployment.elect(victims[0])
    trial = Trial(names, setup, folder, deployment.variables())

    def lead(node: Node) -> None:
        deployment.elect(node)
        trial.await_rounds(f"the transfer to {node}")

    if "removal" in setup.options:
        trial.begin(REMOVAL)
        deployment.remove(victims.pop(0))
    else:
        trial.begin(RESTART)
        for node in victims[:2] if is_quick else victims:
            lead(node)
            deployment.restart(node)

    victim = max(victims, key=deployment.count_clients)
    lead(victim)
    trial.begin(KILL)
    victim.kill()
    trial.await_rounds(f"the kill of {victim}")
    deployment.check()
    return trial.finish()
