"""Rounds: the order of their turns, their figures, and the ratio of two figures.

A ratio divides two figures as they are printed, so that a reader gets the same result.
"""

import math
import statistics
from collections.abc import Callable, Sequence

from . import steal

# The least number of trials of a published figure.
TRIALS = 3
# The quartiles of fewer values would hide most of their range.
QUARTILE_VALUES_MIN = 5


def rotated[Item](items: Sequence[Item], round_number: int) -> list[Item]:
    """Returns the order of a round's turns. It rotates, so that no system is always first."""
    first = round_number % len(items)
    return [*items[first:], *items[:first]]


def quartiles(values: list[float]) -> list[float]:
    """Returns the lower quartile, the median and the upper quartile."""
    return statistics.quantiles(values, method="inclusive") if len(values) > 1 else values * 3


def figure(value: float) -> str:
    """Formats a number with two or three significant digits, and more from 1,000 on."""
    if 0 < value < 0.0995:
        return f"{value:.{1 - math.floor(math.log10(value))}f}"
    return f"{value:.2f}" if value < 9.995 else f"{value:.1f}" if value < 99.95 else f"{value:,.0f}"


def rate(value: float) -> str:
    """Formats a whole number with three significant digits."""
    return f"{float(f'{value:.3g}'):,.0f}"


def printed(text: str) -> float:
    """Returns the number at the start of a text."""
    return float(text.split()[0].rstrip("†").replace(",", ""))


def ratio(dividend: str, divisor: str) -> str:
    return figure(printed(dividend) / printed(divisor))


def compared(dividend: str, divisor: str) -> str:
    """Returns the ratio of two figures with their spreads, or "equal" if their ranges overlap."""
    lows, highs = zip(bounds(dividend), bounds(divisor), strict=True)
    return "equal" if max(lows) <= min(highs) else ratio(dividend, divisor)


def bounds(text: str) -> tuple[float, float]:
    """Returns both ends of a printed figure's range."""
    if "[" in text:
        low, high = text.partition("[")[2].rstrip("]").split("–")
        return printed(low), printed(high)
    margin = printed(text) * float(text.partition("±")[2].rstrip("%") or 0) / 100
    return printed(text) - margin, printed(text) + margin


def with_range(values: Sequence[float], form: Callable[[float], str] = figure) -> str:
    """Returns the median, and the least and the greatest value."""
    median = form(statistics.median(values))
    return f"{median} [{form(min(values))}–{form(max(values))}]" if len(values) > 1 else median


def with_spread(values: list[float], form: Callable[[float], str] = figure) -> str:
    """Returns the median, and half the distance between the quartiles as a share of it. A few values get their whole range."""
    low, median, high = quartiles(values)
    return f"{form(median)} ±{(high - low) / 2 / median:.0%}" if median and len(values) >= QUARTILE_VALUES_MIN else with_range(values, form)


def paired(ours: Callable[[], float], theirs: Callable[[], float], rounds: int) -> list[str]:
    """Returns the cells for both rates and their ratio."""
    rates: dict[Callable[[], float], list[float]] = {ours: [], theirs: []}
    for number in range(rounds):
        for turn in rotated([ours, theirs], number):
            rates[turn].append(steal.turn(turn))
    first, second = (with_spread(own, rate) for own in rates.values())
    return [first, second, ratio(first, second)]
