"""Writes the results of one run into the benchmarks' page, its plots and the README."""

import json
import re
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from nodes import Failure

from . import churn, clusters, cpu, failover, memory, plots, report, summary, threads
from .machine import ROOT

PAGE, NODE_PAGE, README = summary.PAGE, "bench/results/node.md", "README.md"
PAGES = (PAGE, NODE_PAGE, README)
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
    # The figures that the README takes from other subcommands, each with its machine.
    others: NotRequired[dict[str, dict[str, Any]]]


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
        "memory": with_origins(results, ["fresh"], memory.lines(results["memory"], keys)),
        "failover": [*results.get("failover_origin", []), *failover.lines(results["failover"])] if results["failover"] else [],
    })  # fmt: skip
    replace_parts(root / NODE_PAGE, {
        "cpu": cpu.lines(results["cpu"]),
        "peaks": with_origins(results, ["peaks"], memory.peak_lines(results["peaks"], keys)),
        "churn": with_origins(results, list(churn.EVENTS), churn.lines(results["churn"], keys)),
        "threads": threads.lines(results["threads"]),
    })  # fmt: skip
    replace_parts(root / README, {"speed": summary.lines(results, trial_note(results["form"]))})


def stored() -> Results:
    results: Results = json.loads((ROOT / RESULTS).read_text())
    return results


def origin(machine: dict[str, Any], command: str) -> str:
    """Returns the sentences that say where a part comes from. They are short if the head of the page describes it."""
    is_described = summary.is_same_run(machine, stored()["machine"])
    return f"`{command}` measures this part." if is_described else " ".join(report.origin(machine, command)[:-1])


def publish_part(name: str, lines: list[str], machine: dict[str, Any], figures: object) -> None:
    """Writes the part of a subcommand, and passes its figures to the README."""
    replace_parts(ROOT / PAGE, {name: lines})
    results = stored()
    results.setdefault("others", {})[name] = {"machine": machine, "figures": figures}
    save(ROOT / RESULTS, results)
    write(ROOT, results)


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
    return f" The rounds were {', '.join(parts)}." if parts else ""
