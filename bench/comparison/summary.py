"""Writes the README's figures."""

import statistics
from collections.abc import Mapping
from typing import Any

from . import clusters, cpu, memory, report, works
from .ratios import compared, figure, printed, rate, with_spread
from .systems import SYSTEMS

PAGE = "docs/reference/benchmarks.md"
# The rows of `bench/run zones`, and its columns: the system, with 0 for the leader and 1 for a follower.
ZONE_ROWS = ["GET, 1 connection", "SET, 16 connections"]
ZONE_COLUMNS = {"quorate 1": "Quorate", "leased 1": "with leases", "redis 0": "Redis", "waitaof 0": "Redis with WAITAOF", "etcd 1": "etcd"}
WORKS = ["set-1", "set-50", "set-50-p16", "get-50", "set-1-tmpfs"]


def is_same_run(machine: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    is_same_program = machine["versions"]["Quorate"] == other["versions"]["Quorate"]
    return is_same_program and all(machine.get(it) == other.get(it) for it in ("build", "date", "processor", "cores"))


def lines(results: Mapping[str, Any], trial_note: str) -> list[str]:
    others = {name: own["figures"] for name, own in results.get("others", {}).items()}
    costs = [processor_time(results), memory_size(results["memory"]), failover(results["failover"]), shards(others)]
    return [
        *(zones(others["zones"]) if "zones" in others else []),
        *loopback(results["clusters"]),
        *(line for text in costs if text for line in bullet(text)),
        "",
        *report.paragraph(origin(results) + trial_note)[:-1],
    ]


def bullet(text: str) -> list[str]:
    first, *rest = report.paragraph(text)[:-1]
    return [f"- {first}", *(f"  {line}" for line in rest)]


def origin(results: Mapping[str, Any]) -> str:
    machine = results["machine"]
    build = f", built with `{name}`," if (name := report.BUILDS.get(machine.get("build"))) else ""
    later = [own["machine"] for own in results.get("others", {}).values()] + list(results.get("memory_machines", {}).values())
    is_one_run = "failover_origin" not in results and all(is_same_run(it, machine) for it in later)
    return (
        f"{'All' if is_one_run else 'Most'} figures are medians of one run of Quorate {machine['versions']['Quorate']}{build} on "
        f"{machine['cores']} cores that all nodes and clients shared. [Benchmarks]({PAGE}) has the method and the spreads."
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
    if "redis" in (turns := results["clusters"].get("set-50", {})):
        times = [with_spread(clusters.values(turns[name], "cpu_us")).split()[0] for name in ("quorate", "redis")]
        tails = [report.milliseconds(clusters.median(turns[name], "p99_us")) for name in ("quorate", "redis")]
        sentences.append(
            f"With 50 connections, three nodes take {times[0]} µs for a SET, and three of Redis take {times[1]}. "
            f"The p99 is {tails[0]} ms against {tails[1]}."
        )
    if column := cpu.ratios(results["cpu"], "redis"):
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
    return (
        f"**Memory.** A node needs {memory.geometric_mean(sizes)} times that of the better of Redis and Valkey, as the mean of "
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
    if not {"capacity", "across"} <= others.keys():
        return ""
    capacity, costs = others["capacity"], sorted(others["across"], key=printed)
    # Each row has the gains of two shards and of eight.
    pace, gains = ("At full load", capacity["full"]) if "full" in capacity else ("At a fixed rate", capacity["paced"])
    proxied = gains.get("twemproxy")
    proxy = f" For GET and SET, two Redis behind twemproxy take {proxied[0]} times, and eight {proxied[1]}." if proxied else ""
    return (
        f"**Shards.** {pace}, eight take {gains['direct'][1]} times one node's load from cluster clients, {gains['ordinary'][1]} times "
        f"from plain clients, and {gains['web'][1]} times with multi-key commands, as [estimated]({PAGE}#capacity) from CPU time. Two take "
        f"{gains['ordinary'][0]} times from plain clients, and {gains['web'][0]} times with multi-key commands.{proxy} Cross-shard "
        f"workloads run at {costs[0]} to {costs[-1]} times their unsharded rate."
    )
