"""Writes the README's figures."""

import statistics
from collections.abc import Mapping, Sequence
from typing import Any

from . import clusters, cpu, memory, report, tails, works
from .ratios import compared, figure, printed, rate, with_spread
from .systems import SYSTEMS

PAGE = "docs/reference/benchmarks.md"
# The rows of `bench/run zones`, and its columns: the system, with 0 for the leader and 1 for a follower.
ZONE_ROWS = ["GET, 1 connection", "SET, 16 connections"]
ZONE_COLUMNS = {"quorate 1": "Quorate", "leased 1": "with leases", "redis 0": "Redis", "waitaof 0": "Redis with WAITAOF", "etcd 1": "etcd"}
TAIL_ROWS = ["steady", "lru", "snapshot", "expiry", "three"]
WORKS = ["set-1", "set-50", "set-50-p16", "get-50", "set-1-tmpfs"]


def lines(figures: Mapping[str, Any], machines: Sequence[Mapping[str, Any]]) -> list[str]:
    """Takes the figures of each part, and the machines of all."""
    costs = [tail(figures), processor_time(figures), memory_size(figures.get("memory", {})), failover(figures.get("failover", {})),
             shards(figures)]
    return [
        *(zones(figures["zones"]) if "zones" in figures else []),
        *loopback(figures.get("clusters", {})),
        *(line for text in costs if text for line in report.bullet(text)),
        "",
        *report.paragraph(origin(machines))[:-1],
    ]


def origin(machines: Sequence[Mapping[str, Any]]) -> str:
    versions = " and ".join(sorted({it["versions"]["Quorate"].split()[0] for it in machines}))
    cores = " or ".join(sorted({str(it["cores"]) for it in machines}))
    return (f"Quorate {versions} from {report.builds(machines)} shared {cores} cores with its clients. "
            f"[Benchmarks]({PAGE}) has the ranges, commits and machines.")


def tail(figures: Mapping[str, Any]) -> str:
    rows = figures.get("tail", {}).get("rows", {})
    if not all({"quorate", "redis"} <= rows.get(row, {}).keys() for row in TAIL_ROWS):
        return ""
    ours, theirs = ([figure(statistics.median(tails.p99s(rows[row][it], "SET"))) for row in TAIL_ROWS] for it in ("quorate", "redis"))
    return (
        f"**Tail.** One node's [p99 of SET]({PAGE}#tail-latency) is {ours[0]} ms under steady load, {ours[1]} in a full cache, {ours[2]} "
        f"during a snapshot and {ours[3]} during mass expiry; three nodes have {ours[4]}. "
        f"Redis has {', '.join(theirs[:4])} and {theirs[4]}."
    )


def zones(figures: Mapping[str, Mapping[str, list[float]]]) -> list[str]:
    rows = [[title, *(" / ".join(map(report.milliseconds, figures[title].get(name, []))) for name in ZONE_COLUMNS)] for title in ZONE_ROWS]
    text = (
        "**In three zones**, simulated 1.5 ms apart with syncs of 1 ms. The client of Quorate and etcd sits beside a follower, and that "
        "of Redis beside the master. Plain Redis waits for no replica. [Leases](docs/operating/zones.md) are off by default."
    )
    return [*report.paragraph(text), *report.table(["ms: median / p99", *ZONE_COLUMNS.values()], rows), ""]


def loopback(results: Mapping[str, clusters.Turns]) -> list[str]:
    systems = [name for name in SYSTEMS if any(name in turns for turns in results.values())]
    rows = [[works.BY_NAME[work].title, *(rate_cell(results[work], name) for name in systems)] for work in WORKS if work in results]
    text = (
        "**On loopback**, with three nodes that sync every write. The brackets hold Quorate's rate divided by the other system's, or "
        '"equal" if their ranges overlap.'
    )
    return [*report.paragraph(text), *report.table(["commands a second", *(SYSTEMS[name].label for name in systems)], rows), ""]


def rate_cell(turns: clusters.Turns, system: str) -> str:
    if system not in turns:
        return ""
    ours, theirs = (with_spread(clusters.values(turns[name], "throughput"), rate) for name in ("quorate", system))
    return ours.split()[0] if system == "quorate" else f"{theirs.split()[0]} ({compared(ours, theirs)})"


def processor_time(results: Mapping[str, Any]) -> str:
    sentences = []
    if "redis" in (turns := results.get("clusters", {}).get("set-50", {})):
        times = [with_spread(clusters.values(turns[name], "cpu_us")).split()[0] for name in ("quorate", "redis")]
        sentences.append(f"With 50 connections, three nodes take {times[0]} µs for a SET, and three of Redis take {times[1]}.")
    if column := cpu.ratios(results.get("cpu", {}), "redis"):
        worst, name = max((printed(cell), name) for name, cell in column.items())
        sentences.append(
            f"One node takes {cpu.geometric_mean(results['cpu'], 'redis')} times the time of Redis, as the mean of "
            f"[{len(column)} workloads]({PAGE}#cpu); the worst ratio is {figure(worst)} ({cpu.TITLES[name]})."
        )
    return " ".join(["**CPU.**", *sentences]) if sentences else ""


def memory_size(sizes: memory.Sizes) -> str:
    if not (column := memory.ratios(sizes)):
        return ""
    worst, name = max((printed(cell), name) for name, cell in column.items())
    subject = "A node" if sizes[name]["bytes"]["quorate"][1:] else "In one trial, a node"
    return (
        f"**Memory.** {subject} needs {memory.geometric_mean(sizes)} times that of the better of Redis and Valkey, as the mean of "
        f"[{len(column)} kinds of data]({PAGE}#memory); the worst ratio is {figure(worst)} ({memory.ROWS[name].title})."
    )


def failover(trials: Mapping[str, Any]) -> str:
    if not {"kill", "vanish"} <= trials.keys():
        return ""
    killed, vanished = (
        {name: figure(statistics.median(trial["pause_ms"] for trial in own)) for name, own in trials[event].items()}
        for event in ("kill", "vanish")
    )
    etcd = f" etcd pauses for {killed['etcd']} and {vanished['etcd']} ms." if "etcd" in killed else ""
    return (
        f"**Failover.** Writes pause for {killed['quorate']} ms after `kill -9` of the leader, and for {vanished['quorate']} ms if its "
        f"machine [vanishes]({PAGE}#when-the-leader-goes).{etcd}"
    )


def shards(others: Mapping[str, Any]) -> str:
    sentences = []
    # Each row has the gains of two shards and of eight. A gain is empty if its nodes were not saturated.
    direct, plain, web = (others.get("capacity", {}).get(row, [""]) for row in ("direct", "plain", "web"))
    if all([*direct, *plain, *web]):
        sentences.append(
            f"With [saturated nodes]({PAGE}#capacity), eight reach {direct[1]} times one node's rate for cluster clients, {plain[1]} "
            f"times for plain clients, and {web[1]} times with multi-key commands. Two reach {direct[0]}, {plain[0]} and {web[0]} times."
        )
    if costs := sorted(others.get("across", []), key=printed):
        sentences.append(f"Cross-shard workloads run at {costs[0]} to {costs[-1]} times their unsharded rate.")
    return " ".join(["**Shards.**", *sentences]) if sentences else ""
