"""Stores the results of `bench/run search`, and writes their tables."""

import json
import statistics
from collections.abc import Callable
from typing import Any, NotRequired, TypedDict

from . import report
from .machine import ROOT
from .neighbours import RECALL, Point, rate_at_recall
from .passages import ABSENT, ROWS
from .ratios import figure, printed, rate, ratio, with_range

PAGE, RESULTS = "bench/pages/search.md", "bench/pages/search.json"
SYSTEMS = {"text": ("quorate", "tantivy"), "vectors": ("quorate", "hnswlib"), "spliced": ("quorate", "hnswlib")}
# The default of `EF_RUNTIME`.
EFFORT = 10


class Build(TypedDict):
    seconds: float
    bytes: int
    # Only Quorate has these, for text and for vectors.
    resident_bytes: NotRequired[int]
    counted_bytes: NotRequired[int]


class Load(TypedDict):
    wait_ms: float
    # Documents a second.
    rate: int
    refused: int


class Figures(TypedDict):
    machine: NotRequired[dict[str, Any]]
    builds: list[Build]


class Text(Figures):
    # For each row: the sum of its queries' totals, and the processor time of a query in each round.
    matches: dict[str, int]
    ms: dict[str, list[float]]
    writing_ms: dict[str, list[float]]
    # Only Quorate has the rest. The rates are those of each round, on one core and on two.
    rates: NotRequired[list[list[float]]]
    loads: NotRequired[list[Load]]


class Vectors(Figures):
    # Without and with the filter, by rising effort.
    all: list[Point]
    half: list[Point]
    # Only Quorate has the rest. `alone` is its index without the server and without the filter.
    alone: NotRequired[list[Point]]
    writing_ms: NotRequired[list[float]]


# The figures by part, number of documents and system.
Results = dict[str, dict[str, dict[str, Any]]]
# Returns one system's cell, from its figures and the number of documents.
Cell = Callable[[Any, int], str]


def stored() -> Results:
    results: Results = json.loads((ROOT / RESULTS).read_text())
    return results


def record(results: Results, part: str, count: int, system: str, figures: Figures) -> None:
    """Replaces the figures of one system at one size, and keeps all others."""
    sizes = results.get(part, {})
    sizes.setdefault(str(count), {})[system] = figures
    results[part] = dict(sorted(sizes.items(), key=lambda size: int(size[0])))


def parts(results: Results) -> dict[str, list[str]]:
    """Returns the lines of each marked part of the page."""
    text, vectors = results.get("text", {}), results.get("vectors", {})
    tables = {
        "text": [text_table(int(count), systems) for count, systems in text.items()],
        "writes": compared(text, "tantivy", {f"{row.title}, ms": time_cell("writing_ms", name) for name, row in ROWS.items()}),
        "node": [ours(text, NODE_CELLS)],
        "vectors": [*compared(vectors, "hnswlib", VECTOR_CELLS), ours(vectors, DEFAULT_EFFORT_CELLS)],
        "spliced": compared(results.get("spliced", {}), "hnswlib", SPLICED_CELLS),
        "runs": [runs(results)],
    }
    joined = {name: [line for table in own if table for line in [*table, ""]][:-1] for name, own in tables.items()}
    return {name: lines or ["No run has measured this yet."] for name, lines in joined.items()}


def pair(systems: dict[str, Any], peer: str, cell: Cell, count: int) -> list[str]:
    """Returns Quorate's cell, the peer's cell and their ratio. Missing figures leave empty cells."""
    first, second = (cell(systems[name], count) if name in systems else "" for name in ("quorate", peer))
    return [first, second, ratio(first, second) if first and second else ""]


def compared(sizes: dict[str, dict[str, Any]], peer: str, cells: dict[str, Cell]) -> list[list[str]]:
    """Returns a table for each size."""
    return [
        report.table([f"{int(count):,} documents", "Quorate", peer, f"Quorate ÷ {peer}"],
                     [[label, *pair(systems, peer, cell, int(count))] for label, cell in cells.items()])
        for count, systems in sizes.items()
    ]  # fmt: skip


def ours(sizes: dict[str, dict[str, Any]], cells: dict[str, Cell]) -> list[str]:
    """Returns a table of Quorate alone, with a column for each size."""
    own = {int(count): systems["quorate"] for count, systems in sizes.items() if "quorate" in systems}
    rows = [[label, *(cell(figures, count) for count, figures in own.items())] for label, cell in cells.items()]
    return report.table(["Quorate", *(f"{count:,} documents" for count in own)], rows) if own else []


def time_cell(kind: str, row: str) -> Cell:
    return lambda it, _: with_range(it[kind][row])


def built(figures: Any, name: str, divisor: float = 1) -> str:
    return with_range([build[name] / divisor for build in figures["builds"]])


def load_cell(name: str, form: Callable[[float], str]) -> Cell:
    return lambda it, _: with_range([load[name] for load in it["loads"]], form)


def text_table(count: int, systems: dict[str, Text]) -> list[str]:
    def row(title: str, cell: Cell, matches: str = "") -> list[str]:
        return [title, *pair(systems, "tantivy", cell, count), matches]

    def matches(name: str) -> str:
        totals = (systems[system]["matches"][name] for system in SYSTEMS["text"] if system in systems)
        return " / ".join(report.number(total / len(ROWS[name].queries)) for total in totals)

    rows = [row(f"{own.title}, ms", time_cell("ms", name), matches(name)) for name, own in ROWS.items()]
    rows.append(row("the build, s", lambda it, _: built(it, "seconds")))
    if len(systems) == 2:
        rows.append(["**geometric mean**", "", "", f"**{figure(statistics.geometric_mean(printed(it[3]) for it in rows))}**", ""])
    rows.append(row("the index, MB", lambda it, _: built(it, "bytes", 1e6)))
    rows.append([*row(f"{ABSENT.title}, ms", time_cell("ms", "absent"))[:3], "", ""])
    return report.table([f"{count:,} documents", "Quorate", "tantivy", "Quorate ÷ tantivy", "matches of each"], rows)


def core_rate(figures: Text, core_count: int) -> str:
    return with_range(figures["rates"][core_count - 1])


def ms_at_recall(points: list[Point]) -> str:
    def in_round(number: int) -> float:
        return 1000 / printed(rate_at_recall(points, lambda point: point["rates"][number]))

    return with_range([in_round(number) for number in range(len(points[0]["rates"]))]) if rate_at_recall(points) else ""


def at_default(points: list[Point]) -> Point:
    return next(point for point in points if point["effort"] == EFFORT)


def default_ms(points: list[Point]) -> str:
    return with_range([1000 / it for it in at_default(points)["rates"]])


def runs(results: Results) -> list[str]:
    """Names the programs and the machine of each part and size, and of each system if they ran apart."""
    machines = {}
    for part, sizes in results.items():
        for count, systems in sizes.items():
            for system, own in systems.items():
                is_shared = all(other["machine"] == own["machine"] for other in systems.values())
                machines[f"{part} at {int(count):,}" + f" ({system})" * (not is_shared)] = own["machine"]
    turns = {name: sum(it.get("turns", {}).get(name, 0) for it in machines.values()) for name in ("counted", "disturbed")}
    return report.origins(machines) + (["", note.strip()] if (note := report.disturbance({"turns": turns})) else [])


NODE_CELLS: dict[str, Cell] = {
    "costly queries a second on one core": lambda it, _: core_rate(it, 1),
    "on two cores (times the rate on one)": lambda it, _: f"{core_rate(it, 2)} ({ratio(core_rate(it, 2), core_rate(it, 1))})",
    "documents a second in a bulk load": load_cell("rate", rate),
    "the longest query meanwhile, ms": load_cell("wait_ms", figure),
    "queries that got an error meanwhile": load_cell("refused", report.number),
    "growth of the resident memory by the build, MB": lambda it, _: built(it, "resident_bytes", 1e6),
}
SPLICED_CELLS: dict[str, Cell] = {
    f"the index alone, ms at recall {RECALL}": lambda it, _: ms_at_recall(it.get("alone", it["all"])),
    f"the server, ms at recall {RECALL}": lambda it, _: ms_at_recall(it["all"]),
    "the build, s": lambda it, _: built(it, "seconds"),
}
VECTOR_CELLS: dict[str, Cell] = SPLICED_CELLS | {
    f"the server with the filter, ms at recall {RECALL}": lambda it, _: ms_at_recall(it["half"]),
    "resident bytes a vector, with its original": lambda it, count: built(it, "bytes", count),
}
DEFAULT_EFFORT_CELLS: dict[str, Cell] = {
    "ms at the default `EF_RUNTIME`": lambda it, _: default_ms(it["all"]),
    "with the filter (times the cost without)": lambda it, _: (
        f"{default_ms(it['half'])} ({ratio(default_ms(it['half']), default_ms(it['all']))})"
    ),
    "with writes": lambda it, _: with_range(it["writing_ms"]),
    "recall without / with the filter": lambda it, _: " / ".join(f"{at_default(it[among])['recall']:.3f}" for among in ("all", "half")),
    "bytes a vector, as the node counts its keys and index": lambda it, count: built(it, "counted_bytes", count),
}
