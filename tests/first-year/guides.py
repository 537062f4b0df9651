"""Reads the commands of the manual's code blocks."""

import re
from pathlib import Path

from containers import REPOSITORY
from nodes import Failure

# A flag, a setting or a file name with a node's id, a list of members, or a command whose argument is an id.
NODE_ID = re.compile(r"node-id|node-\d|\b\d+=[a-z]|\b(replace-node|remove-node|promote|transfer-leader|--replace)[ =]\d")


class Section:
    """The text below a heading, up to the next heading."""

    def __init__(self, page: str, heading: str, repository: Path = REPOSITORY) -> None:
        self.place = f"{page}, section '{heading}'"
        found = re.search(rf"(?ms)^#+ {re.escape(heading)}\n(.*?)(?=^##+ |\Z)", (repository / "docs/operating" / page).read_text())
        if not found:
            raise Failure(f"the manual lacks {self.place}")
        self.text = found[1]

    def blocks(self, language: str = "sh|text") -> list[str]:
        return [text for kind, text in re.findall(r"(?ms)^ *```(\w+)\n(.*?)^ *```", self.text) if re.fullmatch(language, kind)]

    def commands(self) -> list[str]:
        lines = [line.strip() for block in self.blocks() for line in block.replace("\\\n", "").splitlines()]
        return [line for line in lines if line and not line.startswith("#")]

    def command(self, part: str) -> str:
        """Returns the first command that contains `part`. If no block has one, a command within a sentence serves too."""
        for command in self.commands() + re.findall(r"(?<!`)`([^`\n]+)`(?!`)", self.text):
            if part in command:
                return command
        raise Failure(f"{self.place} has no command with '{part}'")


def check_promise(command: str) -> None:
    if re.search(r"\bsed\b", command) or NODE_ID.search(command):
        raise Failure(f"the operator must type neither sed nor a node's id: {command}")
