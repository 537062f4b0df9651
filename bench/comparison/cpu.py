"""Measures the processor time of a command on one node, and tabulates it."""

import contextlib
import statistics
import time
from pathlib import Path
from typing import Any

from nodes import request

from . import disks, machine, works
from .commands import MANY, SCRIPTS, WORKLOADS, Fill, Workload
from .machine import Trouble
from .ratios import Ratio, figure, rotated
from .systems import Quorate, System

# Microseconds for each command: by workload, system and round.
Times = dict[str, dict[str, list[float]]]
# A server is idle if it uses less than this share of a core for this long.
IDLE_SHARE, IDLE_SECONDS = 0.1, 0.01
WARM_UP_SECONDS = 0.1


def measure(workload: Workload, kinds: list[type[System]], generator: Path, rounds: int, seconds: float) -> dict[str, list[float]]:
    """Starts a new server of each kind, and returns its microseconds for each command in each round."""
    # The reference servers have no JSON module.
    kinds = [kind for kind in kinds if issubclass(kind, Quorate) or not workload.is_json]
    times: dict[str, list[float]] = {kind.name: [] for kind in kinds}
    with contextlib.ExitStack() as stack:
        folder, _ = stack.enter_context(disks.prepared("tmpfs", None))
        servers = [stack.enter_context(works.started(kind, folder, nodes=1)) for kind in kinds]
        for server in servers:
            for script in SCRIPTS.values():
                request(server.ports[0], "SCRIPT", "LOAD", script)
            fill(server, workload.data, generator)
            if not workload.reset:
                turn(server, workload, generator, min(seconds, WARM_UP_SECONDS), seed=2)
        for number in range(rounds):
            for server in rotated(servers, number):
                times[server.name].append(turn(server, workload, generator, seconds, seed=3 + number))
    return times


def fill(server: System, steps: tuple[Fill, ...], generator: Path) -> None:
    for step in steps:
        if step.keys == 1 and "{" not in step.command:
            # The reply may be an error: the first turn has no consumer group to destroy.
            request(server.ports[0], *step.command.split())
            continue
        works.generate(
            generator, "--target", server.leader, "--fill", "--command", step.command, "--keys", step.keys, "--members", MANY,
            "--value-bytes", step.value_bytes, "--connections", 4, "--pipeline", 64,
        )  # fmt: skip


def turn(server: System, workload: Workload, generator: Path, seconds: float, seed: int) -> float:
    """Returns the microseconds for each command, with the background work that the commands cause."""
    fill(server, workload.reset, generator)
    before = cpu_seconds_when_idle(server)
    report: dict[str, Any] = works.generate(
        generator, "--target", server.leader, "--command", workload.command, "--keys", workload.keys, "--members", workload.members,
        "--value-bytes", workload.value_bytes, "--connections", workload.connections, "--pipeline", workload.pipeline, "--seed", seed,
        *(["--fill"] if workload.is_counted else ["--warm-up", 0, "--duration", seconds]),
    )  # fmt: skip
    for fault in ("errors", "misses", "unanswered"):
        if report[fault]:
            raise Trouble(f"{server.label} had {report[fault]} {fault} at {workload.name}: {report['first_error']}")
    return (cpu_seconds_when_idle(server) - before) * 1e6 / int(report["replies"])


def cpu_seconds_when_idle(server: System) -> float:
    """Waits for snapshots and rewrites to end, and returns the server's processor time."""
    pid = server.processes[0].pid
    while True:
        # A server counts as settled only after it has reaped the child that rewrites its append-only file.
        server.wait_until_settled()
        before: float = machine.cpu_seconds(pid)
        time.sleep(IDLE_SECONDS)
        if machine.cpu_seconds(pid) - before < IDLE_SHARE * IDLE_SECONDS:
            return before


def ratios(times: Times, peer: str) -> dict[str, Ratio]:
    """Returns our time divided by the peer's, for each workload that both ran."""
    return {name: Ratio.of(row["quorate"], row[peer]) for name, row in times.items() if peer in row}


def geometric_mean(times: Times, peer: str) -> float:
    return statistics.geometric_mean(ratio.median for ratio in ratios(times, peer).values())


def rows(times: Times, peers: list[str]) -> list[list[str]]:
    """Returns a row for each workload, with our microseconds and the ratio to each peer, and a row of the means."""
    by_peer = [ratios(times, peer) for peer in peers]
    titles = {workload.name: workload.title for workload in WORKLOADS}
    body = [
        [titles[name], figure(statistics.median(row["quorate"])), *(str(column.get(name, "")) for column in by_peer)]
        for name, row in times.items()
    ]
    means = [figure(geometric_mean(times, peer)) if column else "" for peer, column in zip(peers, by_peer, strict=True)]
    return [*body, ["geometric mean", "", *means]]
