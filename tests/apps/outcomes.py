"""Counts and judges the lines that a writer has printed."""

import collections
import dataclasses
import itertools
import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

# The phases of a run. An error before the first fault always fails the run.
START, RESTART, REMOVAL, KILL = "start", "rolling restart", "removal", "kill -9"
KINDS = ("ok", "error", "doubled", "wrong", "probe", "passed", "failed")
# Pairs of a phase and a kind of line.
Faults = Collection[tuple[str, str]]


class Event(NamedTuple):
    kind: str
    time: float
    text: str


@dataclasses.dataclass
class Tally:
    rounds: int
    errors: list[str]
    probe_errors: list[str]
    doubled: list[str]
    wrong: list[str]
    pause_seconds: float

    def __str__(self) -> str:
        probes = collections.Counter(text.partition(":")[0] for text in self.probe_errors)
        counts = [f"{len(self.errors)} errors", *(f"{count} in {probe}" for probe, count in sorted(probes.items()))]
        counts += [f"{len(self.wrong)} wrong"] if self.wrong else []
        return f"{', '.join(counts)}, {len(self.doubled)} doubled, {self.pause_seconds:.2f} s"


@dataclasses.dataclass
class Outcome:
    phases: dict[str, Tally]
    # The reason why the writer did not reach its end.
    failure: str | None

    def problem(self, tolerated: Faults) -> str | None:
        for phase, tally in self.phases.items():
            kinds = {"wrong": tally.wrong, "doubled": tally.doubled, "error": tally.errors, "failed": tally.probe_errors}
            if texts := [text for kind, texts in kinds.items() if (phase, kind) not in tolerated for text in texts]:
                return f"{phase}: {texts[0]}"
        return self.failure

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


def count(events: Iterable[Event], beginnings: Mapping[str, float]) -> dict[str, Tally]:
    """Returns a tally for each phase. A pause belongs to the phase in which it ends."""
    checked = list(check_counter(events))
    rounds = [event.time for event in checked if event.kind == "ok"]

    def tally(begin: float, end: float) -> Tally:
        def texts(kind: str) -> list[str]:
            return [event.text for event in checked if event.kind == kind and begin <= event.time < end]

        pauses = [later - earlier for earlier, later in itertools.pairwise(rounds) if begin <= later < end]
        return Tally(len(texts("ok")), texts("error"), texts("failed"), texts("doubled"), texts("wrong"), max(pauses, default=0))

    spans = itertools.pairwise([*beginnings.values(), math.inf])
    return {phase: tally(*span) for phase, span in zip(beginnings, spans, strict=True)}
