"""Formats numbers, paragraphs and tables as Markdown."""

import re
import textwrap
from collections.abc import Mapping, Sequence
from typing import Any

from .ratios import figure

LINE_WIDTH = 150
# The command that makes each kind of build.
BUILDS = {"release": "`cargo build --release`", "dist": "`cargo build --profile dist`", "pgo": "`packaging/program/build`"}


def number(value: float) -> str:
    return f"{value:,.0f}"


def milliseconds(microseconds: float) -> str:
    return figure(microseconds / 1000)


def mebibytes(size: float) -> str:
    return figure(size / 2**20)


def paragraph(text: str) -> list[str]:
    """Returns the wrapped lines, and an empty one."""
    # The text of a link stays on one line.
    glued = re.sub(r"\[.*?\]", lambda link: link[0].replace(" ", "\0"), text)
    return [*(line.replace("\0", " ") for line in textwrap.wrap(glued, LINE_WIDTH, break_long_words=False, break_on_hyphens=False)), ""]


def table(head: Sequence[str], rows: Sequence[Sequence[str]], text_columns: int = 1) -> list[str]:
    """Returns the lines of a table. Columns after the first `text_columns` hold numbers."""
    rule = "|" + "---|" * text_columns + "---:|" * (len(head) - text_columns)
    first, *rest = ("| " + " | ".join(cells) + " |" for cells in [head, *rows])
    return [first, rule, *rest] if rest else []


def origin(machine: Mapping[str, Any], command: str) -> list[str]:
    """Returns the paragraph that names the command, the programs and the machine."""
    return paragraph(f"`{command}` measured {setting([machine])}{disturbance(machine)}")


def setting(machines: Sequence[Mapping[str, Any]]) -> str:
    """Names the programs, the dates and the hardware of parts that ran on one machine."""

    def span(name: str) -> str:
        values = sorted({machine[name] for machine in machines})
        return f"{values[0]} to {values[-1]}" if values[1:] else str(values[0])

    versions = dict.fromkeys(f"{name} {version}" for machine in machines for name, version in machine["versions"].items())
    sync_us = "less than 1" if span("sync_us") == "0" else span("sync_us")
    return (
        f"{', '.join(versions)} on {span('date')}. The machine had {span('cores')} cores ({span('processor')}), {span('memory_gib')} GiB, "
        f"Linux {span('kernel')} and {span('file_system')}, where syncing 4 KiB took {sync_us} µs."
    ) + (f" Quorate came from {builds(machines)}." if builds(machines) else "")


def builds(machines: Sequence[Mapping[str, Any]]) -> str:
    """Names the commands that have built Quorate for these parts."""
    return " and ".join(sorted({BUILDS.get(it["build"], "an unknown build") for it in machines if it.get("build")}))


def origins(parts: Mapping[str, Mapping[str, Any]]) -> list[str]:
    """Takes the machine of each part. Returns a list with one item for each build of Quorate and each machine."""
    groups: dict[object, list[str]] = {}
    for name, machine in parts.items():
        key = machine["versions"].get("Quorate"), *map(machine.get, ("build", "processor", "cores", "kernel", "file_system"))
        groups.setdefault(key, []).append(name)
    items = (f"**{', '.join(names) if len(groups) > 1 else 'All parts'}:** {setting([parts[it] for it in names])}"
             for names in groups.values())
    return [line for item in items for line in bullet(item)]


def disturbance(machine: Mapping[str, Any]) -> str:
    """Returns a further sentence if turns with stolen time count."""
    turns = machine.get("turns", {})
    return f" Stolen time remains in {turns['disturbed']} of {turns['counted']} turns." if turns.get("disturbed") else ""


def bullet(text: str) -> list[str]:
    first, *rest = paragraph(text)[:-1]
    return [f"- {first}", *(f"  {line}" for line in rest)]
