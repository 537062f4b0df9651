"""Rejects and repeats a turn from which the host of a virtual machine has stolen processor time.

A host may steal from every turn that keeps all cores busy, so the repeats are bounded in number and in time. If no attempt is clean,
the one with the least stolen time counts, and the pages say how often that happened.
"""

import dataclasses
import itertools
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypedDict

PERCENT_MAX, ATTEMPTS_MAX = 3, 3
# Each turn adds this share of its length to the time for repeats.
REPEAT_SHARE = 1 / 3
# The distance between the seeds of a turn's attempts. It exceeds the number of rounds.
SEED_STEP = 10_000


class Tally(TypedDict):
    """The turns of one part."""

    counted: int
    rejected: int
    # Turns that count although the host has stolen from them.
    disturbed: int


@dataclasses.dataclass
class Limits:
    percent_max: float = PERCENT_MAX
    # The time that is left for repeats.
    repeat_seconds: float = 20


class Watch:
    """Measures the stolen time from its creation on."""

    def __init__(self) -> None:
        self.began, self.ticks = time.monotonic(), stolen_ticks()

    def seconds(self) -> float:
        return time.monotonic() - self.began

    def percent(self) -> float:
        """Returns the stolen time in percent of one core. The first tick is free, because it may have accrued earlier."""
        return round(100 * max(stolen_ticks() - self.ticks - 1, 0) / os.sysconf("SC_CLK_TCK") / self.seconds(), 1)


# The state of the part that is being measured.
part_tally, part_limits = Tally(counted=0, rejected=0, disturbed=0), Limits()


def begin_part(earlier: Tally | None = None) -> Tally:
    """Returns the tally in which all further turns count. A resumed part continues its earlier one."""
    global part_tally, part_limits
    part_tally, part_limits = earlier or Tally(counted=0, rejected=0, disturbed=0), Limits()
    return part_tally


def turn[**Arguments, Result](measure: Callable[Arguments, Result], *arguments: Arguments.args, **named: Arguments.kwargs) -> Result:
    """Calls `measure`, and returns the attempt that counts."""
    return attempts(lambda: measure(*arguments, **named))[0]


def seeded_turn[Result](measure: Callable[[int], Result], seed: int) -> Result:
    """Gives each attempt its own seed. With the same keys, a repeat would find its work done already."""
    seeds = itertools.count(seed, SEED_STEP)
    return turn(lambda: measure(next(seeds)))


def attempts[Result](
    measure: Callable[[], Result], percent_of: Callable[[Result], float] | None = None, limits: Limits | None = None
) -> list[Result]:
    """Returns all attempts, beginning with the one that counts. A turn that runs its own `Watch` passes `percent_of`."""
    limits = limits or part_limits
    made: list[tuple[float, Result]] = []
    while True:
        watch = Watch()
        result = measure()
        percent, seconds = percent_of(result) if percent_of else watch.percent(), watch.seconds()
        limits.repeat_seconds += -seconds if made else REPEAT_SHARE * seconds
        made.append((percent, result))
        if percent <= limits.percent_max or len(made) == ATTEMPTS_MAX or seconds > limits.repeat_seconds:
            break
        print(f"the host stole {percent} % of a core, so the turn is repeated", file=sys.stderr, flush=True)
    part_tally["counted"] += 1
    part_tally["rejected"] += len(made) - 1
    part_tally["disturbed"] += percent > limits.percent_max
    return [result for _, result in sorted(made, key=lambda attempt: attempt[0])]


def stolen_ticks() -> int:
    """Returns the time for which the host has kept this machine's cores waiting."""
    return int(Path("/proc/stat").read_text().split()[8])
