"""Writes the tables of `bench/run vectors`."""

import itertools
import statistics
from collections.abc import Callable
from typing import Any, TypedDict

from . import report
from .ratios import figure, rate, ratio

LABELS = {"hnsw": "Quorate HNSW", "hnswlib": "hnswlib", "redis": "Redis", "flat": "Quorate FLAT", "faiss": "faiss flat"}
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


def rate_at_recall(points: list[Point], rate_of: Callable[[Point], float] = median) -> str:
    """Interpolates between two efforts. Takes the least effort if that already exceeds the recall."""
    if points[0]["recall"] >= RECALL:
        return rate(rate_of(points[0]))
    for low, high in itertools.pairwise(points):
        if high["recall"] >= RECALL:
            share = (RECALL - low["recall"]) / (high["recall"] - low["recall"])
            return rate(rate_of(low) * (rate_of(high) / rate_of(low)) ** share)
    return ""


def with_originals(name: str, figures: Figures, count: int) -> Figures:
    """Adds the original vectors to Quorate's bytes. Its program reads them before the build, so its growth lacks them."""
    return {**figures, "bytes": figures["bytes"] + count * VECTOR_BYTES} if name in ("flat", "hnsw") else figures


def parts(results: Results) -> dict[str, list[str]]:
    """Returns the lines of each table."""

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
