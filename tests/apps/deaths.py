"""Runs writers through the sidecars of two machines, while the node with their connections dies again and again."""

import contextlib
import signal
from collections.abc import Iterator, Sequence
from pathlib import Path

from nodes import Node
from outages import suffering
from outcomes import CUT, CUTS, DEATHS, FREEZE, FREEZES, KILLS, POWER_LOSS, POWER_LOSSES, STOPS, Outcome
from restarts import Trial
from servers import Deployment, await_exit
from setups import Setup
from suites import start_loopback

# The number of faults in each phase.
COUNTS = {KILLS: 6, FREEZES: 4, POWER_LOSSES: 4, CUTS: 2, STOPS: 2}
QUICK_COUNTS = {KILLS: 2, FREEZES: 1, POWER_LOSSES: 1}


@contextlib.contextmanager
def dead(phase: str, node: Node, deployment: Deployment) -> Iterator[None]:
    """With sessions, a frozen node wakes again. Without them, it restarts, as in the runs without sidecars."""
    assert node.process
    if phase in (POWER_LOSSES, CUTS) or (phase == FREEZES and not deployment.setup.has_sessions):
        with suffering({POWER_LOSSES: POWER_LOSS, CUTS: CUT, FREEZES: FREEZE}[phase], node, deployment):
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
        for number in range(1, counts[phase] + 1):
            victim = max(deployment.nodes, key=deployment.count_clients)
            with dead(phase, victim, deployment):
                trial.await_rounds(f"number {number} of the {phase}, at {victim}")
            deployment.check()
    return trial.finish()
