"""Writes the manual's tables of errors, pauses and recoveries."""

import re
from collections.abc import Iterable, Mapping
from pathlib import Path

from libraries import HERE
from nodes import Failure
from outcomes import DEATHS, KILL, RESTART, Outcome, Tally
from setups import FAULTS
from writers import WRITERS

PAGE = HERE.parents[1] / "docs/reference/without-sidecar.md"
TABLE_SETUPS = ["balancer", "sentinel", "cluster"]
RESTARTS_HEADER = [
    "| library | setup | rolling restart: errors | in probes | longest pause | `kill -9`: errors | in probes | longest pause | doubled |",
    "|---|---|--:|--:|--:|--:|--:|--:|--:|",
]
FAULTS_HEADER = ["| library | setup | power loss | freeze | cut from the peers |", "|---|---|--:|--:|--:|"]
SIDECAR_PAGE = HERE.parents[1] / "docs/reference/libraries.md"


def restart_cells(outcome: Outcome) -> str:
    tallies = [outcome.phases[phase] for phase in (RESTART, KILL)]
    cells = " | ".join(f"{len(it.errors)} | {len(it.probe_errors)} | {it.pause_seconds:.1f} s" for it in tallies)
    return f"{cells} | {sum(len(it.doubled) for it in tallies)}"


def fault_cell(tally: Tally) -> str:
    assert tally.recovery
    return f"{tally.recovery.seconds:.1f} s"


def sidecar_lines(outcomes: Mapping[str, Outcome]) -> list[str]:
    """Returns a table whose cells have the errors, the doubled writes and the longest pause."""

    def cell(tally: Tally) -> str:
        lost = f", {len(tally.wrong)} lost" if tally.wrong else ""
        return f"{len(tally.errors) + len(tally.probe_errors)} / {len(tally.doubled)} / {tally.pause_seconds:.1f} s{lost}"

    rows = [f"| {name} | {' | '.join(cell(outcomes[name].phases[phase]) for phase in DEATHS)} |" for name in WRITERS]
    return [f"| library | {' | '.join(DEATHS)} |", "|---|" + "--:|" * len(DEATHS), *rows]


def write_part(name: str, lines: Iterable[str], page: Path = PAGE) -> None:
    begin, end = f"<!-- tests/apps/run writes this part: {name} -->", "<!-- /tests/apps/run -->"
    text, count = re.subn(f"{re.escape(begin)}.*?{end}", "\n".join([begin, "", *lines, "", end]), page.read_text(), flags=re.DOTALL)
    if count != 1:
        raise Failure(f"{page} lacks its table: it needs the lines {begin} and {end} once")
    page.write_text(text)


def write_tables(results: Mapping[tuple[str, str], Mapping[str, Outcome]]) -> None:
    """Takes the outcomes by setup, part and writer. Writes each table whose parts have all run."""
    pairs = [(name, setup) for name, writer in WRITERS.items() for setup in TABLE_SETUPS if setup in writer.recommended]
    parts = {part for _, part in results}
    if ("sidecar", "deaths") in results:
        write_part("sidecar", sidecar_lines(results["sidecar", "deaths"]), SIDECAR_PAGE)
    if "restarts" in parts:
        rows = [f"| {name} | {setup} | {restart_cells(results[setup, 'restarts'][name])} |" for name, setup in pairs]
        write_part("restarts", [*RESTARTS_HEADER, *rows])
    if parts >= set(FAULTS):

        def cells(name: str, setup: str) -> str:
            return " | ".join(fault_cell(results[setup, part][name].phases[fault]) for part, fault in FAULTS.items())

        rows = [f"| {name} | {setup} | {cells(name, setup)} |" for name, setup in pairs if setup in WRITERS[name].recovers]
        write_part("faults", [*FAULTS_HEADER, *rows])
