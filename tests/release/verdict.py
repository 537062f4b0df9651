"""Compares the results of the last release's tests with exceptions.toml."""

import tomllib
from collections.abc import Iterable
from dataclasses import dataclass
from xml.etree.ElementTree import Element

# Maps each test that ran to the output of its failure, or to None if it passed.
Results = dict[str, str | None]
# The kinds of listed failures, each with the field that must justify an entry.
KINDS = {"corrected": "wrong_result", "own_identity": "compares"}


@dataclass(frozen=True)
class Exceptions:
    """The content of exceptions.toml, whose comments explain each part."""

    release: str
    level: int
    at_own_level: frozenset[str]
    # Maps each test that must fail to a text that its output must contain.
    failures: dict[str, str]

    @staticmethod
    def parse(text: str) -> "Exceptions":
        table = tomllib.loads(text)
        if unknown := table.keys() - {"release", "level", "at_own_level", *KINDS}:
            raise ValueError(f"exceptions.toml has the unknown key {min(unknown)}: see its comments for the keys")
        failures = {}
        for kind, reason in KINDS.items():
            for entry in table.get(kind, []):
                if entry.keys() != {"test", "fails_with", reason} or not all(entry.values()) or entry["test"] in failures:
                    raise ValueError(f"exceptions.toml: each [[{kind}]] needs a test of its own, fails_with and {reason}, unlike {entry}")
                failures[entry["test"]] = entry["fails_with"]
        return Exceptions(table["release"], table["level"], frozenset(table["at_own_level"]), failures)

    def names(self) -> set[str]:
        return {*self.at_own_level, *self.failures}


def results_of(report: Element) -> Results:
    """Reads nextest's report in the format of JUnit. A failure is a panic, and an error is a crash or a timeout."""
    def outcome(case: Element) -> str | None:
        return "".join(case.itertext()) if any(it.tag in ("failure", "error") for it in case) else None

    return {case.attrib["name"]: outcome(case) for case in report.iter("testcase") if case.find("skipped") is None}


def complaints(names: Iterable[str], results: Results, exceptions: Exceptions) -> list[str]:
    """Returns a line for each of these tests whose result is not the expected one."""
    lines = []
    for name in names:
        failure, expected = results.get(name), exceptions.failures.get(name)
        if name not in results:
            lines.append(f"{name} did not run")
        elif failure is None and expected is not None:
            lines.append(f"{name} passed, but is listed as a failure")
        elif failure is not None and expected is None:
            lines.append(f"{name} failed, and is not listed as a failure")
        elif failure is not None and expected is not None and expected not in failure:
            lines.append(f"{name} failed, but without the listed text {expected!r}")
    return lines
