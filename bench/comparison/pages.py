"""Writes the results of one run into the benchmarks' page, its plots and the README."""

import json
import re
import statistics
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from nodes import Failure

from . import churn, clusters, cpu, failover, memory, plots, report, threads, works
from .ratios import figure, printed, rate, ratio
from .systems import SYSTEMS

PAGE, README = "docs/reference/benchmarks.md", "README.md"
RESULTS = "docs/reference/bench/results.json"
# Fewer rounds give quartiles that mean little.
ROUNDS_MIN = 9


class Form(TypedDict):
    """The command of a run, and its extent."""

    command: str
    rounds: int
    # The measured time of a turn of three nodes, and of one node.
    seconds: float
    cpu_seconds: float
    trials: int
    memory_keys: int


class Results(TypedDict):
    machine: dict[str, Any]
    form: Form
    clusters: dict[str, clusters.Turns]
    cpu: cpu.Times
    memory: memory.Sizes
    peaks: memory.Peaks
    churn: churn.Outcomes
    threads: threads.Times
    failover: failover.Trials
    # The paragraph that describes a later run of only that part.
    failover_origin: NotRequired[list[str]]
    # The machines of later runs of `bench/run memory`, by its argument.
    memory_machines: NotRequired[dict[str, dict[str, Any]]]


def save(path: Path, results: Results) -> None:
    """Writes the results as compact JSON, with a line for each workload."""
    text = json.dumps(results, separators=(",", ":"))
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(re.sub(r'("[\w-]+":\{"quorate")', r"\n\1", text) + "\n")


def write(root: Path, results: Results) -> None:
    """Writes the plots, and the marked parts of the page and the README, below `root`."""
    folder = (root / RESULTS).parent
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "throughput.svg").write_text(plots.throughput(results["clusters"]))
    (folder / "cpu.svg").write_text(plots.processor_time(results["cpu"]))
    faults = clusters.faults(results["clusters"])
    keys = results["form"]["memory_keys"]
    replace_parts(root / PAGE, {
        "run": run_paragraphs(results),
        "clusters": [*clusters.lines(results["clusters"]), *([""] + report.paragraph(faults)[:-1] if faults else [])],
        "cpu": cpu.lines(results["cpu"]),
        "memory": with_origins(results, ["fresh"], memory.lines(results["memory"], keys)),
        "peaks": with_origins(results, ["peaks"], memory.peak_lines(results["peaks"], keys)),
        "churn": with_origins(results, list(churn.EVENTS), churn.lines(results["churn"], keys)),
        "threads": threads.lines(results["threads"]),
        "failover": [*results.get("failover_origin", []), *failover.lines(results["failover"])] if results["failover"] else [],
    })  # fmt: skip
    replace_parts(root / README, {"speed": summary(results)})


def with_origins(results: Results, names: list[str], lines: list[str]) -> list[str]:
    """Puts a paragraph before the lines for each later run of `bench/run memory` that has measured some of them."""
    machines = {name: own for name, own in results.get("memory_machines", {}).items() if name in names}
    runs = {" ".join(name for name in machines if machines[name] == own): own for own in machines.values()}
    return lines and [line for words, own in runs.items() for line in report.origin(own, f"bench/run memory {words}")] + lines


def replace_parts(path: Path, parts: dict[str, list[str]]) -> None:
    text = path.read_text()
    for name, lines in parts.items():
        begin, end = f"<!-- bench/run writes this part: {name} -->\n", "<!-- /bench/run -->"
        before, _, rest = text.partition(begin)
        _, found, after = rest.partition(end)
        if not found:
            raise Failure(f"{path} lacks the marks '{begin.strip()}' and '{end}'")
        text = before + begin + "\n".join(lines or ["The run has no figures for this part."]) + "\n" + end + after
    path.write_text(text)


def trial_note(form: Form) -> str:
    return f" **This was a trial run: {form['rounds']} rounds allow no conclusion.**" if form["rounds"] < ROUNDS_MIN else ""


def run_paragraphs(results: Results) -> list[str]:
    form = results["form"]
    extent = f"A turn measured {form['seconds']:g} s of three nodes, or about {form['cpu_seconds']:g} s of one node."
    extent += rounds_sentence(results) + trial_note(form)
    return report.paragraph(" ".join([*report.origin(results["machine"], form["command"])[:-1], extent]))[:-1]


def rounds_sentence(results: Results) -> str:
    """Returns the sentence that gives each part's number of rounds."""
    turns = [(name, len(own)) for row in results["clusters"].values() for name, own in row.items()]
    counts = {
        "three nodes": [count for name, count in turns if name not in clusters.SLOW_STARTERS],
        "etcd and `WAITAOF`": [count for name, count in turns if name in clusters.SLOW_STARTERS],
        "processor time": [len(row["quorate"]) for row in results["cpu"].values()],
        "threads": [len(setups[0]["main_us"]["GET"]) for setups in results["threads"].values()],
    }
    parts = [f"{own[0]} for {part}" for part, own in counts.items() if own]
    return f" The number of rounds was {', '.join(parts)}." if parts else ""


def summary(results: Results) -> list[str]:
    """Returns the README's table, which has every workload and system of the page, and the sentences below it."""
    systems = [name for name in SYSTEMS if any(name in turns for turns in results["clusters"].values())]
    head = [with_release(SYSTEMS[name].label, results["machine"]["versions"]) for name in systems]
    rows = [[works.BY_NAME[work].title, *(summary_cell(turns, name) for name in systems)] for work, turns in results["clusters"].items()]
    sentences = [
        f"These are medians of one run of Quorate {results['machine']['versions']['Quorate']} on {results['machine']['cores']} shared "
        f"cores.{trial_note(results['form'])} The brackets hold Quorate's rate divided by the other system's."
    ]
    if peers := cpu.peers_of(times := results["cpu"]):
        means = " and ".join(f"{cpu.geometric_mean(times, peer)} times that of {SYSTEMS[peer].label}" for peer in peers)
        worst, name = max((printed(cell), name) for peer in peers for name, cell in cpu.ratios(times, peer).items())
        sentences.append(
            f"On one node, Quorate's processor time for a command is {means}. That is the geometric mean of "
            f"[{len(cpu.ratios(times, peers[0]))} workloads]({PAGE}#processor-time); the worst ratio is {figure(worst)} "
            f"({cpu.TITLES[name]})."
        )
    if column := memory.ratios(results["memory"]):
        worst, name = max((printed(cell), name) for name, cell in column.items())
        sentences.append(
            f"A node needs {memory.geometric_mean(results['memory'])} times the memory of the better of Redis and Valkey. That is the "
            f"geometric mean of [{len(column)} kinds of data]({PAGE}#memory); the worst ratio is {figure(worst)} "
            f"({memory.ROWS[name].title})."
        )
        if later := results.get("memory_machines", {}).get("fresh"):
            sentences.append(f"Those sizes come from Quorate {later['versions']['Quorate']}.")
    if results["failover"]:
        pause = statistics.median(trial["pause_ms"] for trial in results["failover"]["kill"]["quorate"])
        if "failover_origin" in results:
            sentences.append("The failovers come from a later run, with its own version and machine.")
        sentences.append(f"After `kill -9` of the leader, writes paused for a median of {figure(pause)} ms.")
    if vanished := results["failover"].get("vanish"):
        medians = {name: statistics.median(trial["pause_ms"] for trial in own) for name, own in vanished.items()}
        pauses = " and ".join(f"{figure(median)} ms in {SYSTEMS[name].label}" for name, median in medians.items())
        sentences.append(f"When the leader [vanished without closing its sockets]({PAGE}#when-the-leader-goes), they paused for {pauses}.")
    return [*report.table(["commands a second", *head], rows), "", *report.paragraph(" ".join(sentences))[:-1]]


def with_release(label: str, versions: dict[str, str]) -> str:
    """Returns, for example, "Redis 8.8" for "Redis"."""
    return f"{label} {'.'.join(versions[label].split('.')[:2])}" if label in versions and label != "Quorate" else label


def summary_cell(turns: clusters.Turns, system: str) -> str:
    if system not in turns:
        return ""
    ours, theirs = (rate(clusters.median(turns[name], "throughput")) for name in ("quorate", system))
    return ours if system == "quorate" else f"{theirs} ({ratio(ours, theirs)})"
