"""Sums up the turns of `bench/run tail`, and writes their table and plot."""

import math
from typing import TypedDict

from . import plots, report
from .ratios import ratio, with_range

PLOT = "tail.svg"
ROWS = {"steady": "steady", "lru": "full LRU cache", "growth": "growth", "snapshot": "snapshot", "expiry": "mass expiry",
        "three": "three nodes"}
STORES = {"quorate": "Quorate", "against": "other build", "redis": "Redis", "redis-everysec": "Redis everysec", "valkey": "Valkey",
          "valkey-everysec": "Valkey everysec"}
COLOURS = plots.COLOURS | {"against": "#56b4e9", "redis-everysec": "#e69f00", "valkey-everysec": "#009e73"}
RATE, READ_SHARE, VALUE_BYTES = 4000, 0.8, 100
SLICE_MS = 50
# The planned time and the latency in microseconds, and true for a GET.
Sample = tuple[int, int, bool]


class Turn(TypedDict):
    p99_ms: dict[str, float]
    # The longest latency in each slice of time.
    longest_ms: list[float]
    # The time that the host has taken, in percent of one core.
    stolen_percent: float


class Results(TypedDict):
    stolen_percent_max: float
    # The trials of each row and store.
    rows: dict[str, dict[str, list[Turn]]]


def turn_of(samples: list[Sample], stolen_percent: float) -> Turn:
    def p99(of_reads: bool) -> float:
        latencies = sorted(latency for _, latency, is_read in samples if is_read == of_reads)
        return latencies[math.ceil(0.99 * len(latencies)) - 1] / 1000

    first = min(samples)[0]
    longest: dict[int, float] = {}
    for due, latency, _ in sorted(samples):
        place = (due - first) // (1000 * SLICE_MS)
        longest[place] = max(longest.get(place, 0), round(latency / 1000, 2))
    return {"p99_ms": {"GET": p99(True), "SET": p99(False)}, "longest_ms": [*longest.values()], "stolen_percent": stolen_percent}


def p99s(turns: list[Turn], command: str) -> list[float]:
    return [turn["p99_ms"][command] for turn in turns]


def stores_of(results: Results) -> list[str]:
    return [store for store in STORES if any(store in own for own in results["rows"].values())]


def table(results: Results, separator: str) -> list[str]:
    """Returns the lines of the table. In each cell, the separator stands between GET and SET."""

    def cell(turns: list[Turn], command: str) -> str:
        mark = "†" if any(turn["stolen_percent"] > results["stolen_percent_max"] for turn in turns) else ""
        return with_range(p99s(turns, command)) + mark

    stores, rows = stores_of(results), []
    peers = [peer for peer in ("against", "redis") if {"quorate", peer} <= set(stores)]
    for row, own in results["rows"].items():
        cells = {store: [cell(own[store], command) for command in ("GET", "SET") if store in own] for store in stores}
        ratios = [list(map(ratio, cells["quorate"], cells[peer], strict=False)) for peer in peers]
        rows.append([ROWS[row], *map(separator.join, [*cells.values(), *ratios])])
    head = [f"p99, ms: GET{separator}SET", *(STORES[store] for store in stores), *(f"Quorate ÷ {STORES[peer]}" for peer in peers)]
    return report.table(head, rows)


def lines(results: Results) -> list[str]:
    rows = table(results, "<br>")
    note = [f"† The host stole over {results['stolen_percent_max']:g} % of a core in a trial.", ""] if "†" in "".join(rows) else []
    return [*rows, "", *note, f"![Latency over time](bench/{PLOT})"]


def plot(results: Results) -> str:
    """Draws a panel for each row. All panels share one logarithmic axis."""

    def middle(turns: list[Turn]) -> list[float]:
        return sorted(turns, key=lambda turn: turn["p99_ms"]["SET"])[len(turns) // 2]["longest_ms"]

    panels = {row: {store: middle(turns) for store, turns in own.items()} for row, own in results["rows"].items()}
    highest = math.ceil(math.log10(max(10, *(max(line) for lines in panels.values() for line in lines.values()))))
    width, height, pitch = 360, 140, 190

    def panel(left: int, top: int, row: str) -> list[str]:
        def y(ms: float) -> float:
            return top + 10 + height * (highest - math.log10(max(ms, 0.1))) / (highest + 1)

        count = max(map(len, panels[row].values()))
        seconds = count * SLICE_MS / 1000
        shapes = [plots.text(left, top, ROWS[row])]
        for ms in (10.0**power for power in range(-1, highest + 1)):
            shapes += [plots.box(left, y(ms), width, 1, "#ddd"), plots.text(left - 6, y(ms) + 4, f"{ms:g}", "end")]
        for second in range(0, int(seconds) + 1, math.ceil(seconds / 8)):
            shapes.append(plots.text(left + width * second / seconds, y(0) + 16, f"{second} s", "middle"))
        for store, line in reversed(panels[row].items()):
            points = " ".join(f"{left + width * place / count:.0f},{y(ms):.0f}" for place, ms in enumerate(line))
            shapes.append(f'<polyline points="{points}" fill="none" stroke="{COLOURS[store]}" stroke-width="{1 + (store == "quorate")}"/>')
        return shapes

    shapes = [shape for place, row in enumerate(panels) for shape in panel(55 + place % 2 * 425, plots.TOP + place // 2 * pitch, row)]
    legend = {STORES[store]: COLOURS[store] for store in stores_of(results)}
    title = f"The longest latency in each {SLICE_MS} ms, in milliseconds: the trial with the median p99 of SET"
    return plots.picture(title, legend, plots.TOP + math.ceil(len(panels) / 2) * pitch, shapes)
