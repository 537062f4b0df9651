"""Writes the results of one run into the benchmarks' page, its plots and the README."""

import json
import re
import statistics
from pathlib import Path
from typing import Any, TypedDict

from nodes import Failure

from . import clusters, cpu, failover, plots, report, works
from .ratios import figure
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


class Results(TypedDict):
    machine: dict[str, Any]
    form: Form
    clusters: dict[str, clusters.Turns]
    cpu: cpu.Times
    failover: failover.Trials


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
    replace_parts(root / PAGE, {
        "run": run_paragraphs(results),
        "clusters": [*clusters.lines(results["clusters"]), *([""] + report.paragraph(faults)[:-1] if faults else [])],
        "cpu": cpu.lines(results["cpu"]),
        "failover": failover.lines(results["failover"]),
    })  # fmt: skip
    replace_parts(root / README, {"speed": summary(results)})


def replace_parts(path: Path, parts: dict[str, list[str]]) -> None:
    text = path.read_text()
    for name, lines in parts.items():
        begin, end = f"<!-- bench/run writes this part: {name} -->\n", "<!-- /bench/run -->"
        before, _, rest = text.partition(begin)
        _, found, after = rest.partition(end)
        if not found:
            raise Failure(f"{path} lacks the marks '{begin.strip()}' and '{end}'")
        text = before + begin + "\n".join(lines) + "\n" + end + after
    path.write_text(text)


def trial_note(form: Form) -> str:
    return f" **This was a trial run: {form['rounds']} rounds allow no conclusion.**" if form["rounds"] < ROUNDS_MIN else ""


def run_paragraphs(results: Results) -> list[str]:
    form = results["form"]
    extent = (
        f"Each workload ran for {form['rounds']} rounds. A turn measured {form['seconds']:g} s of three nodes, or about "
        f"{form['cpu_seconds']:g} s of one node.{trial_note(form)}"
    )
    return report.paragraph(" ".join([*report.origin(results["machine"], form["command"])[:-1], extent]))[:-1]


def summary(results: Results) -> list[str]:
    """Returns the README's table, which has every workload and system of the page, and the sentences below it."""
    systems = [name for name in SYSTEMS if any(name in turns for turns in results["clusters"].values())]
    head = [with_release(SYSTEMS[name].label, results["machine"]["versions"]) for name in systems]
    rows = [[works.BY_NAME[work].title, *(summary_cell(turns, name) for name in systems)] for work, turns in results["clusters"].items()]

    times, peers = results["cpu"], cpu.peers_of(results["cpu"])
    means = " and ".join(f"{figure(cpu.geometric_mean(times, peer))} times that of {SYSTEMS[peer].label}" for peer in peers)
    worst, name = max((ratio.median, name) for peer in peers for name, ratio in cpu.ratios(times, peer).items())
    pause = statistics.median(trial["pause_ms"] for trial in results["failover"]["kill"]["quorate"])
    sentences = (
        f"These are medians of {results['form']['rounds']} rounds of Quorate {results['machine']['versions']['Quorate']} on "
        f"{results['machine']['cores']} shared cores.{trial_note(results['form'])} Each round divides Quorate's rate by the other "
        "system's. The brackets hold the median of those ratios, or \"equal\" if their quartiles include 1. "
        f"On one node, Quorate's processor time for a command is {means}. That is the geometric mean of "
        f"{len(cpu.ratios(times, peers[0]))} workloads; the worst ratio is {figure(worst)} ({cpu.TITLES[name]}). "
        f"After `kill -9` of the leader, writes paused for a median of {figure(pause)} ms."
    )
    return [*report.table(["commands a second", *head], rows), "", *report.paragraph(sentences)[:-1]]


def with_release(label: str, versions: dict[str, str]) -> str:
    """Returns, for example, "Redis 8.8" for "Redis"."""
    return f"{label} {'.'.join(versions[label].split('.')[:2])}" if label in versions and label != "Quorate" else label


def summary_cell(turns: clusters.Turns, system: str) -> str:
    if system not in turns:
        return ""
    rate = report.number(float(f"{clusters.median(turns[system], 'throughput'):.3g}"))
    if system == "quorate":
        return rate
    ratio = clusters.ratio(turns, system, "throughput")
    return f"{rate} ({'equal' if ratio.is_equal else figure(ratio.median)})"
