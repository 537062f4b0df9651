"""Writes the README's table of speed."""

import statistics
from collections.abc import Mapping, Sequence
from typing import Any

from . import clusters, report, sides, works
from .ratios import figure, rate, with_spread
from .systems import SYSTEMS

PAGE = "docs/reference/benchmarks.md"
COLUMNS = ["quorate", "redis", "waitaof", "etcd"]
WORKS = ["set-1", "set-50", "set-50-p16", "get-50"]
# The rows from `bench/run zones`: a title, the workload, and the system of each column, with 0 for the leader and 1 for a follower.
ZONE_ROWS = [
    ("SET at the leader, 16 connections", "SET, 16 connections", ["quorate 0", "redis 0", "waitaof 0", "etcd 0"]),
    ("SET at a follower, 16 connections", "SET, 16 connections", ["quorate 1", "", "", "etcd 1"]),
    ("GET at the leader", "GET, 1 connection", ["quorate 0", "redis 0", "", "etcd 0"]),
    ("GET at a follower", "GET, 1 connection", ["quorate 1", "", "", "etcd 1"]),
    ("GET at a follower with [read leases](docs/operating/zones.md)", "GET, 1 connection", ["leased 1", "", "", ""]),
]
APPLICATIONS = {"sessions": "sessions: `SET … EX` in pipelines", "a queue": "jobs through `LPUSH` and `BRPOP`", "BullMQ": "BullMQ's jobs"}
EVENTS = {"kill": "`kill -9` of the leader", "vanish": "the leader's machine vanishes"}
# The parts of the results that the table shows.
PARTS = ("clusters", "applications", "zones", "failover")


def lines(figures: Mapping[str, Any], machines: Sequence[Mapping[str, Any]]) -> list[str]:
    """Takes the figures of each part, and the machines that have measured them."""
    groups = {
        "**Commands or jobs a second**, on one machine": rates(figures.get("clusters", {})) + jobs(figures.get("applications", {})),
        "**Median latency in ms**, in zones 1.5 ms apart": latencies(figures.get("zones", {})),
        "**Pause of writes in ms**": pauses(figures.get("failover", {})),
    }
    rows = [row for title, own in groups.items() if own for row in [[title, *[""] * len(COLUMNS)], *own]]
    table = report.table(["three nodes that sync every write", *(SYSTEMS[name].label for name in COLUMNS)], rows)
    return [*table, "", *report.paragraph(origin(machines))[:-1]] if rows else []


def origin(machines: Sequence[Mapping[str, Any]]) -> str:
    versions = " and ".join(sorted({it["versions"]["Quorate"].split()[0] for it in machines}))
    cores = " or ".join(sorted({str(it["cores"]) for it in machines}))
    return (
        f"These figures are of Quorate {versions}, built with {report.builds(machines)}. All nodes and clients shared {cores} cores, and "
        f"the zones were simulated. Redis's replicas serve no writes and only stale reads. [Benchmarks]({PAGE}) has the method and the "
        "ranges, and also Valkey, tail latency, memory and shards."
    )


def rates(results: Mapping[str, clusters.Turns]) -> list[list[str]]:
    def cell(turns: clusters.Turns, system: str) -> str:
        return with_spread(clusters.values(turns[system], "throughput"), rate).split()[0] if system in turns else ""

    return [[works.BY_NAME[work].title, *(cell(results[work], name) for name in COLUMNS)] for work in WORKS if work in results]


def jobs(results: sides.Works) -> list[list[str]]:
    def cell(systems: Mapping[str, list[sides.Turn]], label: str) -> str:
        return sides.cell(systems[label], sides.titles(systems[label])[0]).split()[0] if label in systems else ""

    labels = [SYSTEMS[name].label for name in COLUMNS]
    return [[title, *(cell(results[work], it) for it in labels)] for work, title in APPLICATIONS.items() if work in results]


def latencies(figures: Mapping[str, Mapping[str, list[float]]]) -> list[list[str]]:
    def cell(work: str, system: str) -> str:
        return report.milliseconds(figures[work][system][0]) if figures[work].get(system) else ""

    return [[title, *(cell(work, name) for name in systems)] for title, work, systems in ZONE_ROWS if work in figures]


def pauses(trials: Mapping[str, Any]) -> list[list[str]]:
    def cell(event: str, system: str) -> str:
        return figure(statistics.median(it["pause_ms"] for it in trials[event][system])) if system in trials[event] else ""

    return [[title, *(cell(event, name) for name in COLUMNS)] for event, title in EVENTS.items() if event in trials]
