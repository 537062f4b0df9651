"""Measures the processor time of a command on one node, and tabulates it."""

import contextlib
import functools
import statistics
import time
from pathlib import Path

from nodes import Failure, request

from . import disks, steal, works
from .commands import MANY, SCRIPTS, WORKLOADS, Fill, Workload
from .machine import say
from .ratios import figure, printed, ratio, rotated, with_spread
from .report import table
from .systems import SYSTEMS, Quorate, System

# Microseconds for each command: by workload, system and round.
Times = dict[str, dict[str, list[float]]]
# A server is idle if it uses less than this share of a core for this long.
IDLE_SHARE, IDLE_SECONDS = 0.1, 0.01
WARM_UP_SECONDS = 0.1
# A complete run has time for this many rounds.
ROUNDS = 5
TITLES = {workload.name: workload.title for workload in WORKLOADS}


def measure(
    workload: Workload, kinds: list[type[System]], generator: Path, rounds: int, seconds: float, folder: str | None = None
) -> dict[str, list[float]]:
    """Starts a server of each kind, on tmpfs or in `folder`. Returns its microseconds for each command in each round."""
    # The reference servers have no JSON module.
    kinds = [kind for kind in kinds if issubclass(kind, Quorate) or not workload.is_json]
    times: dict[str, list[float]] = {kind.name: [] for kind in kinds}
    with contextlib.ExitStack() as stack:
        folder = folder or str(stack.enter_context(disks.prepared("tmpfs"))[0])
        servers = [stack.enter_context(works.started(kind, folder, nodes=1)) for kind in kinds]
        for server in servers:
            for script in SCRIPTS.values():
                request(server.ports[0], "SCRIPT", "LOAD", script)
            fill(server, workload.data, generator)
            if not workload.reset:
                turn(server, workload, generator, min(seconds, WARM_UP_SECONDS), seed=2)
        for number in range(rounds):
            for server in rotated(servers, number):
                microseconds = steal.seeded_turn(functools.partial(turn, server, workload, generator, seconds), 3 + number)
                times[server.name].append(round(microseconds, 3))
    say(f"{workload.name:14}" + "".join(f"{name:>9} {figure(statistics.median(turns)):>6} µs" for name, turns in times.items()))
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
    report = works.generate(
        generator, "--target", server.leader, "--command", workload.command, "--keys", workload.keys, "--members", workload.members,
        "--value-bytes", workload.value_bytes, "--connections", workload.connections, "--pipeline", workload.pipeline, "--seed", seed,
        *(["--fill"] if workload.is_counted else ["--warm-up", 0, "--duration", seconds]),
    )  # fmt: skip
    for fault in ("errors", "misses", "unanswered"):
        if report[fault]:
            raise Failure(f"{server.label} had {report[fault]} {fault} at {workload.name}: {report['first_error']}")
    return (cpu_seconds_when_idle(server) - before) * 1e6 / int(report["replies"])


def cpu_seconds_when_idle(server: System) -> float:
    """Waits for snapshots and rewrites to end, and returns the server's processor time."""
    while True:
        # Redis reports the end of a rewrite only after it has reaped the child, so the child's time counts.
        server.wait_until_saved()
        before: float = server.cpu_seconds()
        time.sleep(IDLE_SECONDS)
        if server.cpu_seconds() - before < IDLE_SHARE * IDLE_SECONDS:
            return before


def ratios(times: Times, peer: str) -> dict[str, str]:
    """Returns our time divided by the peer's, for each workload that both ran."""
    return {name: ratio(with_spread(row["quorate"]), with_spread(row[peer])) for name, row in times.items() if peer in row}


def geometric_mean(times: Times, peer: str) -> str:
    return figure(statistics.geometric_mean(map(printed, ratios(times, peer).values())))


def peers_of(times: Times) -> list[str]:
    return [name for name in SYSTEMS if name != "quorate" and ratios(times, name)]


def lines(times: Times) -> list[str]:
    """Returns the table: each system's microseconds and our ratio to each peer for each workload, and then the means."""
    peers = peers_of(times)
    systems, columns = ["quorate", *peers], [ratios(times, peer) for peer in peers]
    rows = [
        [TITLES[name], *(with_spread(row[system]) if system in row else "" for system in systems), *(it.get(name, "") for it in columns)]
        for name, row in times.items()
    ]
    if peers:
        rows.append(["**geometric mean**", *[""] * len(systems), *(f"**{geometric_mean(times, peer)}**" for peer in peers)])
    head = [*(f"{SYSTEMS[system].label}, µs" for system in systems), *(f"Quorate ÷ {SYSTEMS[peer].label}" for peer in peers)]
    return table(["command", *head], rows)
