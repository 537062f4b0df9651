"""Paired rounds: the order of their turns, and the ratio of two systems."""

import dataclasses
import statistics
from collections.abc import Sequence
from typing import TypeVar

Item = TypeVar("Item")


def rotated(items: Sequence[Item], round_number: int) -> list[Item]:
    """Returns the order of a round's turns. It rotates, so that no system is always first."""
    first = round_number % len(items)
    return [*items[first:], *items[:first]]


def quartiles(values: list[float]) -> list[float]:
    """Returns the lower quartile, the median and the upper quartile."""
    return statistics.quantiles(values, method="inclusive") if len(values) > 1 else values * 3


@dataclasses.dataclass(frozen=True)
class Ratio:
    """The median and the quartiles of the ratios of paired turns."""

    low: float
    median: float
    high: float

    @classmethod
    def of(cls, ours: Sequence[float], theirs: Sequence[float]) -> "Ratio":
        return cls(*quartiles([mine / other for mine, other in zip(ours, theirs, strict=True)]))

    @property
    def is_equal(self) -> bool:
        """Returns true if the quartiles, as they are printed, include 1."""
        return round(self.low, 2) <= 1 <= round(self.high, 2)

    def __str__(self) -> str:
        return f"{'equal, ' * self.is_equal}{figure(self.median)} ({figure(self.low)}–{figure(self.high)})"


def figure(value: float) -> str:
    """Formats a number with about three significant digits."""
    return f"{value:.2f}" if value < 9.995 else f"{value:.1f}" if value < 99.95 else f"{value:,.0f}"
