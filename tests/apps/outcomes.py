"""Counts and judges the lines that a writer has printed."""

import collections
import dataclasses
import itertools
import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

# The phases of a run. An error before the first fault always fails the run.
START, RESTART, REMOVAL, KILL = "start", "rolling restart", "removal", "kill -9"
POWER_LOSS, FREEZE, CUT, RETURN = "power loss", "freeze", "cut", "return"
MACHINE_FAULTS = (POWER_LOSS, FREEZE, CUT)
# The phases of a run through sidecars. Each repeats its fault.
DEATHS = KILLS, FREEZES, POWER_LOSSES, CUTS, STOPS = "kills", "freezes", "power losses", "cuts", "planned stops"
# The rounds and all probes must work again within this time after the fault of a machine.
RECOVERY_SECONDS = 15
# A longer time without a success is an outage, even without an error.
STALL_SECONDS = 4
# These probes pass this long after they have reached a node.
OWN_SECONDS = {"wait": 4, "watch": 4, "idle-subscriber": 4}
KINDS = ("ok", "error", "doubled", "wrong", "probe", "passed", "failed")
# Pairs of a phase and a kind of line, or of a phase and the text of a probe's error.
Faults = Collection[tuple[str, str]]


class Event(NamedTuple):
    kind: str
    time: float
    text: str


class Recovery(NamedTuple):
    """The time from a fault until a part of the application works for good."""

    seconds: float
    part: str


@dataclasses.dataclass
class Tally:
    rounds: int
    errors: list[str]
    probe_errors: list[str]
    doubled: list[str]
    wrong: list[str]
    pause_seconds: float
    # The slowest part, if the phase is the fault of a machine.
    recovery: Recovery | None

    def __str__(self) -> str:
        probes = collections.Counter(text.partition(":")[0] for text in self.probe_errors)
        counts = [f"{len(self.errors)} errors", *(f"{count} in {probe}" for probe, count in sorted(probes.items()))]
        counts += [f"{len(self.wrong)} wrong"] if self.wrong else []
        seconds = f"back after {self.recovery.seconds:.1f} s ({self.recovery.part})" if self.recovery else f"{self.pause_seconds:.2f} s"
        return f"{', '.join(counts)}, {len(self.doubled)} doubled, {seconds}"


@dataclasses.dataclass
class Outcome:
    phases: dict[str, Tally]
    # The reason why the writer did not reach its end.
    failure: str | None

    def problem(self, tolerated: Faults) -> str | None:
        for phase, tally in self.phases.items():
            kinds = {"wrong": tally.wrong, "doubled": tally.doubled, "error": tally.errors, "failed": tally.probe_errors}
            kinds["failed"] = [text for text in tally.probe_errors if (phase, text) not in tolerated]
            if texts := [text for kind, texts in kinds.items() if (phase, kind) not in tolerated for text in texts]:
                return f"{phase}: {texts[0]}"
        late = (f"{phase}: the {tally.recovery.part} did not work again within {RECOVERY_SECONDS} s"
                for phase, tally in self.phases.items() if tally.recovery and tally.recovery.seconds > RECOVERY_SECONDS)
        return self.failure or next(late, None)

    def __str__(self) -> str:
        return "; ".join(f"{phase}: {tally}" for phase, tally in self.phases.items() if phase != START) or (
            f"{self.phases[START].rounds} rounds"
        )


def parse(output: str) -> list[Event]:
    """Returns the events of all whole lines. Other lines are the rest of an error's text, or `end`."""
    lines = ((line + " ").split(" ", 2) for line in output.split("\n")[:-1])
    return [Event(words[0], float(words[1]), words[2].strip()) for words in lines if words[0] in KINDS]


def awaited_probes(events: Sequence[Event], after: float) -> list[str]:
    """Returns the probes that have not passed since a time."""
    passed = {event.text for event in events if event.kind == "passed" and event.time > after}
    return [event.text for event in events if event.kind == "probe" and event.text not in passed]


def check_counter(events: Iterable[Event]) -> Iterator[Event]:
    """Adds the faults that the counter in `ok` lines shows. Each round adds one, and a failed round may have done so."""
    count = unsure = 0
    for event in events:
        if event.kind == "error":
            unsure += 1
        elif event.kind == "ok" and event.text:
            before, count = count, int(event.text)
            if not before < count <= before + 1 + unsure:
                yield Event("doubled" if count > before else "wrong", event.time, f"the counter went from {before} to {count}")
            unsure = 0
        yield event


def outage_end(successes: Sequence[float], errors: Sequence[float], own_seconds: float, begin: float, end: float) -> float:
    """Returns the time from which one part of an application works, without an error or a stall until `end`."""
    times = [begin, *(time for time in successes if time > begin), math.inf]
    stalls = [earlier for earlier, later in itertools.pairwise(times) if min(later, end) - earlier > STALL_SECONDS + own_seconds]
    last_trouble = max([begin, *stalls, *(time for time in errors if time < end)])
    return max(last_trouble, next(time for time in times if time > last_trouble) - own_seconds)


def recovery(events: Sequence[Event], begin: float, end: float) -> Recovery:
    """Returns the recovery of the slowest part, after a fault that lasts from `begin` to `end`."""

    def times(kind: str, probe: str | None = None) -> list[float]:
        return [event.time for event in events if event.kind == kind and probe in (None, event.text.partition(":")[0])]

    ends = {"rounds": outage_end(times("ok"), times("error"), 0, begin, end)}
    for probe in (event.text for event in events if event.kind == "probe"):
        ends[f"probe {probe}"] = outage_end(times("passed", probe), times("failed", probe), OWN_SECONDS.get(probe, 0), begin, end)
    return max(Recovery(time - begin, part) for part, time in ends.items())


def count(events: Iterable[Event], beginnings: Mapping[str, float]) -> dict[str, Tally]:
    """Returns a tally for each phase. A pause belongs to the phase in which it ends."""
    checked = list(check_counter(events))
    rounds = [event.time for event in checked if event.kind == "ok"]

    def tally(phase: str, begin: float, end: float) -> Tally:
        def texts(kind: str) -> list[str]:
            return [event.text for event in checked if event.kind == kind and begin <= event.time < end]

        pauses = [later - earlier for earlier, later in itertools.pairwise(rounds) if begin <= later < end]
        slowest = recovery(checked, begin, end) if phase in MACHINE_FAULTS else None
        return Tally(len(texts("ok")), texts("error"), texts("failed"), texts("doubled"), texts("wrong"), max(pauses, default=0), slowest)

    spans = itertools.pairwise([*beginnings.values(), math.inf])
    return {phase: tally(phase, *span) for phase, span in zip(beginnings, spans, strict=True)}
