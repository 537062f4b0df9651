"""Recomputes the ratios of a page from its printed figures, as a reader would. It shares no code with the tables."""

import math
import re
from collections.abc import Iterator

Row = list[str]
# A printed ratio, and its value according to the figures.
Claim = tuple[str, float]


def mistakes(page: str) -> list[str]:
    """Returns the ratios that are not the rounded value of their figures."""
    return [
        f"{text} is {value:.4f}" for text, value in claims(page) if abs(number(text) - value) > 0.5001 / 10 ** len(text.partition(".")[2])
    ]


def claims(page: str) -> Iterator[Claim]:
    for block in re.findall(r"(?:^\|.*\n)+", page, re.MULTILINE):
        head, _, *rows = ([cell.strip(" *") for cell in line.split("|")[1:-1]] for line in block.splitlines())
        # A row of the tail has two lines in each cell.
        rows = [[cell.split("<br>")[line] for cell in row] for row in rows for line in ([0, -1] if "<br>" in head[0] else [0])]
        for column, title in enumerate(head):
            if "÷" in title:
                yield from column_claims(head, rows, column)
        for row in rows:
            for column, cell in enumerate(row):
                if head[0] == "shards" and (share := re.search(r"\((.*) %\)", cell)):
                    yield share[1], 100 * number(cell) / number(rows[0][column])
                if head[:2] == ["commands a second", "Quorate"] and (bracket := re.search(r"\((\d.*)\)", cell)):
                    yield bracket[1], number(row[1]) / number(cell)


def column_claims(head: Row, rows: list[Row], column: int) -> Iterator[Claim]:
    dividend, divisor = head[column].split(" ÷ ")
    ours = rows[0]
    above: list[float] = []
    for row in rows:
        ours = row if row[0] else ours
        if not row[column]:
            continue
        if row[column] == "equal":
            yield "1", 1 if overlap(ours[column - 1], row[column - 1]) else math.inf
            continue
        if row[0] == "geometric mean":
            value = math.prod(above) ** (1 / len(above))
        elif divisor == "this":
            value = number(ours[column - 1]) / number(row[column - 1])
        elif divisor == "the better":
            place = head.index(dividend)
            value = number(row[place]) / min(map(number, row[place + 1 : column]))
        elif divisor == "1":
            value = number(row[column - 1]) / number(row[column - 2])
        else:
            first, second = (next(row[it] for it in range(1, column) if name in head[it]) for name in (dividend, divisor))
            value = number(first) / number(second)
        above.append(number(row[column]))
        yield row[column], value


def overlap(*cells: str) -> bool:
    """Returns true if the ranges of figures such as "120 ±5%" or "120 [110–125]" share a value."""
    return max(ends(cell)[0] for cell in cells) <= min(ends(cell)[1] for cell in cells) + 1e-9


def ends(cell: str) -> tuple[float, float]:
    if whole := re.search(r"\[(.*)–(.*)\]", cell):
        return number(whole[1]), number(whole[2])
    share = float(spread[1]) / 100 if (spread := re.search(r"±(\d+)%", cell)) else 0
    return number(cell) * (1 - share), number(cell) * (1 + share)


def number(cell: str) -> float:
    return float(cell.split()[0].replace(",", ""))
