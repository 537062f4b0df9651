"""Formats numbers, paragraphs and tables as Markdown."""

import re
import textwrap
from collections.abc import Mapping, Sequence
from typing import Any

from .ratios import figure

LINE_WIDTH = 150
BUILDS = {"release": "cargo build --release", "dist": "cargo build --profile dist"}


def number(value: float) -> str:
    return f"{value:,.0f}"


def milliseconds(microseconds: float) -> str:
    return figure(microseconds / 1000)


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
    versions = ", ".join(f"{name} {version}" for name, version in machine["versions"].items())
    return paragraph(
        f"`{command}` measured {versions} on {machine['date']}. The machine had {machine['cores']} cores ({machine['processor']}), "
        f"{machine['memory_gib']} GiB and Linux {machine['kernel']}. Its disk had {machine['file_system']}, where `fdatasync` of 4 KiB "
        f"took {machine['sync_us']} µs. The load average before the run was {machine['load_average']}."
        + (f" Quorate was built with `{build}`." if (build := BUILDS.get(machine.get("build", ""))) else "")
    )
