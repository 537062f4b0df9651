"""Tabulates the turns in which several systems do the same work."""

import argparse
import os
import shutil
from collections.abc import Iterable

from .ratios import compared, figure, rate, with_spread
from .report import table

# The figures of one turn, by the title of their column. Every system has the first two, and they get a ratio.
Turn = dict[str, float]
# The turns by the title of the work, the label of the system, and the round. Quorate comes first.
Works = dict[str, dict[str, list[Turn]]]
COMPARED_COUNT = 2


def lines(works: Works) -> list[str]:
    """Returns the table, with a row for each work and system."""
    columns = titles(turns[0] for systems in works.values() for turns in systems.values())
    rows = []
    for work, systems in works.items():
        ours, *others = ([cell(turns, it) for it in columns] for turns in systems.values())
        for label, cells in zip(systems, [ours, *others], strict=True):
            ratios = ["" if cells is ours else compared(ours[it], cells[it]) for it in range(COMPARED_COUNT)]
            rows.append([work if cells is ours else "", label, *with_ratios(cells, ratios)])
    return table(["work", "system", *with_ratios(columns, ["Quorate ÷ this"] * COMPARED_COUNT)], rows, 2)


def titles(turns: Iterable[Turn]) -> list[str]:
    return list(dict.fromkeys(title for turn in turns for title in turn))


def cell(turns: list[Turn], column: str) -> str:
    values = [turn[column] for turn in turns if column in turn]
    return with_spread(values, lambda it: rate(it) if it >= 1000 else figure(it)) if values else ""


def with_ratios(cells: list[str], ratios: list[str]) -> list[str]:
    return [*(it for pair in zip(cells, ratios, strict=False) for it in pair), *cells[len(ratios) :]]


def program(name: str) -> str:
    """Checks the value of `--against`."""
    if not shutil.which(path := os.path.abspath(name)):
        raise argparse.ArgumentTypeError(f"{path} is not a program")
    return path
