"""Writes the manual's table of errors and pauses."""

import re
from collections.abc import Mapping

from libraries import HERE
from nodes import Failure
from outcomes import KILL, RESTART, Outcome
from writers import WRITERS

PAGE = HERE.parents[1] / "docs/developing/clients.md"
BEGIN, END = "<!-- tests/apps/run writes this part: restarts -->", "<!-- /tests/apps/run -->"
TABLE_SETUPS = ["balancer", "sentinel", "cluster"]
HEADER = [
    "| library | setup | rolling restart: errors | in probes | longest pause | `kill -9`: errors | in probes | longest pause | doubled |",
    "|---|---|--:|--:|--:|--:|--:|--:|--:|",
]


def write_table(results: Mapping[str, Mapping[str, Outcome]]) -> None:
    """Takes the outcomes by setup and writer."""
    rows = []
    for name in WRITERS:
        for setup, outcomes in results.items():
            if outcome := outcomes.get(name):
                tallies = [outcome.phases[phase] for phase in (RESTART, KILL)]
                cells = " | ".join(f"{len(it.errors)} | {len(it.probe_errors)} | {it.pause_seconds:.1f} s" for it in tallies)
                rows.append(f"| {name} | {setup} | {cells} | {sum(len(it.doubled) for it in tallies)} |")
    part = "\n".join([BEGIN, "", *HEADER, *rows, "", END])
    text, count = re.subn(f"{BEGIN}.*?{END}", part, PAGE.read_text(), flags=re.DOTALL)
    if count != 1:
        raise Failure(f"{PAGE} is unchanged: it needs the lines {BEGIN} and {END} once")
    PAGE.write_text(text)
