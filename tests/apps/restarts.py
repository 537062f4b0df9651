"""Runs writers side by side in one setup: through a planned stop, and then through a kill of the leader."""

import itertools
import os
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import outcomes
from nodes import PATIENCE_SECONDS, Failure, Node, wait_until
from outcomes import KILL, REMOVAL, RESTART, START, Outcome
from servers import Deployment, start_redis
from setups import Setup
from suites import start_loopback
from writers import WRITERS

# Writers go on for this time after each step, because a client may stall a second time.
AFTERMATH_SECONDS = 1.0


class Running:
    """A writer's process. Its failure is only recorded, so that the other writers go on."""

    def __init__(self, name: str, folder: Path, variables: Mapping[str, str]) -> None:
        self.output, self.log = folder / f"{name}.out", folder / f"{name}.log"
        self.failure: str | None = None
        with open(self.output, "wb") as output, open(self.log, "wb") as log:
            command = WRITERS[name].command(name)
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=log, env={**os.environ, **variables})

    def await_round(self, after: float, step: str) -> None:
        def has_round() -> bool:
            if self.process.poll() is not None:
                raise Failure(f"exited with code {self.process.returncode} after {step}: see {self.log.name}")
            return any(event.kind == "ok" and event.time > after for event in self.events())

        self.wait(f"a round after {step}", has_round, since=after)

    def finish(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()
        self.wait("the final checks", lambda: self.process.poll() is not None, since=time.time())
        if not self.failure and (self.process.returncode != 0 or not self.output.read_bytes().endswith(b"end\n")):
            self.failure = f"exited with code {self.process.returncode} in its final checks: see {self.log.name}"

    def events(self) -> list[outcomes.Event]:
        return outcomes.parse(self.output.read_text(errors="replace"))

    def wait(self, what: str, is_done: Callable[[], bool], since: float) -> None:
        if self.failure:
            return
        try:
            wait_until(what, is_done, seconds=round(since + PATIENCE_SECONDS - time.time()), pause_seconds=0.25)
        except Failure as failure:
            self.failure = str(failure)
            self.process.kill()


class Trial:
    def __init__(self, names: Sequence[str], folder: Path, variables: Mapping[str, str]) -> None:
        self.beginnings = {START: 0.0}
        self.writers = {name: Running(name, folder, variables) for name in names}
        self.await_rounds("the start")

    def begin(self, phase: str) -> None:
        self.beginnings[phase] = time.time()

    def await_rounds(self, step: str) -> None:
        """Waits until every writer works again, and still does after the aftermath."""
        for delay in (0, AFTERMATH_SECONDS):
            after = time.time() + delay
            for writer in self.writers.values():
                writer.await_round(after, step)

    def finish(self) -> dict[str, Outcome]:
        for writer in self.writers.values():
            writer.finish()
        return {name: Outcome(outcomes.count(it.events(), self.beginnings), it.failure) for name, it in self.writers.items()}


def run_writers(names: Sequence[str], setup: Setup, folder: Path, is_quick: bool) -> dict[str, Outcome]:
    start_loopback()
    if "redis" in setup.options:
        return Trial(names, folder, start_redis(setup, folder)).finish()
    deployment = Deployment(setup, folder)
    # The manual upgrades the first shard last.
    victims = [node for shard in reversed(deployment.shards) for node in shard]
    if setup.way == "follower":
        victims.remove(deployment.nodes[-1])
    deployment.elect(victims[0])
    trial = Trial(names, folder, deployment.variables())

    def lead(node: Node) -> None:
        deployment.elect(node)
        trial.await_rounds(f"the transfer to {node}")

    if "removal" in setup.options:
        trial.begin(REMOVAL)
        deployment.remove(victims.pop(0))
    else:
        trial.begin(RESTART)
        for node in victims:
            lead(node)
            deployment.restart(node)

    # A balancer's clients and cluster clients need not be at the leader.
    victims = victims[-3:] if setup.way in ("balancer", "cluster") and not is_quick else victims[-2:-1]
    lead(victims[0])
    trial.begin(KILL)
    for node, following in itertools.zip_longest(victims, victims[1:]):
        node.kill()
        trial.await_rounds(f"the kill of {node}")
        if following:
            deployment.start(node)
            lead(following)
    deployment.check()
    return trial.finish()
