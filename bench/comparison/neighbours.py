"""Writes the tables and the plot of `bench/run vectors`."""

import itertools
import math
import statistics
from collections.abc import Callable
from typing import Any, TypedDict

from . import plots, report
from .ratios import figure, rate, ratio

PAGE, RESULTS, PLOT = "bench/results/vectors.md", "bench/results/vectors.json", "bench/results/vectors.svg"
LABELS = {"hnsw": "Quorate HNSW", "hnswlib": "hnswlib", "redis": "Redis", "flat": "Quorate FLAT", "faiss": "faiss flat"}
COLOURS = {"hnsw": "#0072b2", "hnswlib": "#009e73", "redis": "#d55e00", "flat": "#56b4e9", "faiss": "#cc79a7"}
RECALL = 0.95
DIMENSION = 384
VECTOR_BYTES = 4 * DIMENSION


class Point(TypedDict):
    effort: int
    recall: float
    # Queries for each second of processor time, in each round.
    rates: list[float]


class Figures(TypedDict):
    insert_seconds: float
    finish_seconds: float
    bytes: int
    # Without and with the filter, by rising effort.
    all: list[Point]
    few: list[Point]


class Results(TypedDict):
    machine: dict[str, Any]
    command: str
    # The figures of each system, for each number of vectors.
    sizes: dict[str, dict[str, Figures]]


def median(point: Point) -> float:
    return statistics.median(point["rates"])


def rate_at_recall(points: list[Point]) -> str:
    """Interpolates between two efforts. Takes the least effort if that already exceeds the recall."""
    if points[0]["recall"] >= RECALL:
        return rate(median(points[0]))
    for low, high in itertools.pairwise(points):
        if high["recall"] >= RECALL:
            share = (RECALL - low["recall"]) / (high["recall"] - low["recall"])
            return rate(median(low) * (median(high) / median(low)) ** share)
    return ""


def with_originals(name: str, figures: Figures, count: int) -> Figures:
    """Adds the original vectors to Quorate's bytes. Its program reads them before the build, so its growth lacks them."""
    return {**figures, "bytes": figures["bytes"] + count * VECTOR_BYTES} if name in ("flat", "hnsw") else figures


def parts(results: Results) -> dict[str, list[str]]:
    """Returns the lines of each marked part of the page."""

    def compared(title: str, names: list[str], cells: dict[str, Callable[[Figures, int], str]]) -> list[str]:
        rows = []
        for (label, cell), (count, systems) in itertools.product(cells.items(), results["sizes"].items()):
            size = int(count)
            ours, *theirs = (cell(with_originals(name, systems[name], size), size) if name in systems else "" for name in names)
            rows.append([label, f"{size:,}", ours, *(f"{it} ({ratio(ours, it)})" if it and ours else it for it in theirs)])
        return report.table([title, "vectors", *(LABELS[name] for name in names)], rows)

    graphs = ["hnsw", "hnswlib", "redis"]
    return {
        "run": report.origin(results["machine"], results["command"])[:-1],
        "exact": compared("", ["flat", "faiss"], {
            "queries a second": lambda it, _: rate(median(it["all"][0])),
            "bytes a vector": lambda it, count: report.number(it["bytes"] / count),
        }),
        "approximate": compared("", graphs, {
            f"queries a second at recall {RECALL}": lambda it, _: rate_at_recall(it["all"]),
            "recall with a filter that passes 1 %": lambda it, _: f"{it['few'][0]['recall']:.3f}",
            "queries a second with that filter": lambda it, _: rate(median(it["few"][0])),
            "seconds until queries can run": lambda it, _: figure(it["insert_seconds"]),
            "seconds until they have full speed": lambda it, _: figure(it["insert_seconds"] + it["finish_seconds"]),
            "bytes a vector": lambda it, count: report.number(it["bytes"] / count),
        }),
    }  # fmt: skip


def plot(results: Results) -> str:
    """Draws queries a second against recall, with one panel for each size."""
    points = [point for systems in results["sizes"].values() for own in systems.values() for point in own["all"]]
    lowest, highest = math.floor(math.log10(min(map(median, points)))), math.ceil(math.log10(max(map(median, points))))
    least = min(math.floor(min(point["recall"] for point in points) * 20), 18)
    height, width = 300, (plots.WIDTH - 10) / len(results["sizes"])

    def y(value: float) -> float:
        return plots.TOP + 10 + height * (highest - math.log10(value)) / (highest - lowest)

    def panel(left: float, count: str, systems: dict[str, Figures]) -> list[str]:
        def x(recall: float) -> float:
            return left + (width - 85) * (recall * 20 - least) / (20 - least)

        shapes = [plots.text(left, plots.TOP, f"{int(count):,} vectors")]
        for power in range(lowest, highest + 1):
            shapes.append(plots.box(left, y(10**power), width - 85, 1, "#ddd"))
            shapes.append(plots.text(left - 6, y(10**power) + 4, f"{10**power:,}", "end"))
        for recall in (twentieths / 20 for twentieths in range(least, 21)):
            shapes.append(plots.box(x(recall), y(10**highest), 1, height, "#888" if recall == RECALL else "#ddd"))
            shapes.append(plots.text(x(recall), y(10**lowest) + 16, f"{recall:g}", "middle"))
        for name, own in systems.items():
            spots = [(round(x(point["recall"]), 1), round(y(median(point)), 1)) for point in own["all"]]
            line = " ".join(f"{across},{down}" for across, down in spots)
            shapes.append(f'<polyline points="{line}" fill="none" stroke="{COLOURS[name]}" stroke-width="2"/>')
            shapes += [f'<circle cx="{across}" cy="{down}" r="3.5" fill="{COLOURS[name]}"/>' for across, down in spots]
        return shapes

    shapes = [shape for place, size in enumerate(results["sizes"].items()) for shape in panel(70 + place * width, *size)]
    legend = {label: COLOURS[name] for name, label in LABELS.items() if any(name in systems for systems in results["sizes"].values())}
    title = "Queries a second on one thread (upwards) against the recall of the ten nearest (across)"
    return plots.picture(title, legend, plots.TOP + height + 40, shapes)
