"""Runs writers through the sidecars of two machines, while the node with their connections dies again and again.

With shards, the second shard's leader suffers each fault too.
"""

import contextlib
import itertools
import signal
from collections.abc import Iterator, Sequence
from pathlib import Path

from nodes import Node
from outages import suffering
from outcomes import CUT, CUTS, DEATHS, FREEZES, KILLS, POWER_LOSS, POWER_LOSSES, STOPS, Outcome
from restarts import Trial
from servers import Deployment, await_exit
from setups import Setup
from suites import start_loopback

# The number of faults in each phase.
COUNTS = {KILLS: 6, FREEZES: 4, POWER_LOSSES: 4, CUTS: 2, STOPS: 2}
QUICK_COUNTS = {KILLS: 2, FREEZES: 1, POWER_LOSSES: 1}


@contextlib.contextmanager
def dead(phase: str, node: Node, deployment: Deployment) -> Iterator[None]:
    """A frozen node wakes again, unlike in the runs without sidecars."""
    assert node.process
    if phase in (POWER_LOSSES, CUTS):
        with suffering({POWER_LOSSES: POWER_LOSS, CUTS: CUT}[phase], node, deployment):
            yield
        return
    if phase == FREEZES:
        node.process.send_signal(signal.SIGSTOP)
        yield
        node.process.send_signal(signal.SIGCONT)
    else:
        if phase == STOPS:
            node.process.terminate()
            await_exit(node, 0)
        node.kill()
        yield
        node.start()
    deployment.ask(node, "status", "--wait", "caught-up")


def run_deaths(names: Sequence[str], setup: Setup, folder: Path, is_quick: bool) -> dict[str, Outcome]:
    """Each fault lasts until all writers work without its node."""
    start_loopback()
    deployment = Deployment(setup, folder, has_faults=True)
    trial = Trial(names, setup, folder, deployment.variables())
    counts = QUICK_COUNTS if is_quick else COUNTS
    for phase in (phase for phase in DEATHS if phase in counts):
        trial.begin(phase)
        for number, shard in itertools.product(range(1, counts[phase] + 1), deployment.shards):
            victim = max(shard, key=deployment.count_clients) if shard is deployment.shards[0] else deployment.leader(shard)
            with dead(phase, victim, deployment):
                trial.await_rounds(f"number {number} of the {phase}, at {victim}")
            deployment.check()
    return trial.finish()
