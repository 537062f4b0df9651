"""Clients that replay prepared requests, for nodes with a small processor quota.

Unlike `quorate-load`, they poll, so no node pays for waking them. Their counts can be read while they run, so all share one interval.
"""

import binascii
import contextlib
import functools
import random
import shutil
import struct
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from nodes import Failure, Process, encoded

SLOT_COUNT = 16_384
COUNTER, HEAD = struct.Struct("Q"), struct.Struct("ii")
# Operations with their weights. Each # stands for a random number, and ; separates the commands of one operation.
Mix = tuple[tuple[str, int], ...]


class Operation(NamedTuple):
    requests: bytes
    reply_count: int
    # The slot of the first argument.
    slot: int


class Client(NamedTuple):
    process: Process
    file: Path
    depth: int

    def answered(self) -> int:
        """Returns the number of answered operations."""
        self.process.check("a client")
        with self.file.open("rb", buffering=0) as file:
            return self.depth * int(COUNTER.unpack(file.read(COUNTER.size))[0])


def operation(text: str) -> Operation:
    commands = [command.split() for command in text.encode().split(b";")]
    key = next(words[1] for words in commands if words[1:])
    return Operation(b"".join([encoded(*words) for words in commands]), len(commands), binascii.crc_hqx(key, 0) % SLOT_COUNT)


@functools.cache
def drawn(mix: Mix, count: int, key_count: int) -> list[Operation]:
    """Returns the same operations in each run."""
    source = random.Random(1)
    forms = source.choices([form.replace("#", "%d") for form, _ in mix], [weight for _, weight in mix], k=count)
    return [operation(form % tuple(source.choices(range(key_count), k=form.count("%")))) for form in forms]


def build(program: Path) -> None:
    if not shutil.which("cc"):
        raise Failure("needs a C compiler, as `cc`")
    if subprocess.run(["cc", "-O2", "-o", program, Path(__file__).with_suffix(".c")], check=False).returncode != 0:
        raise Failure("cc could not build the clients, see above")


@contextlib.contextmanager
def running(
    command: Sequence[object], folder: Path, port: int, connections: int, operations: Sequence[Operation], depth: int
) -> Iterator[Client]:
    """Runs the built program by `command`. It sends the operations in pipelines of `depth`."""
    path = folder / f"requests-{port}"
    with path.open("wb") as file:
        file.write(COUNTER.pack(0))
        for start in range(0, len(operations) - depth + 1, depth):
            pipeline = operations[start : start + depth]
            requests = b"".join([it.requests for it in pipeline])
            file.write(HEAD.pack(len(requests), sum(it.reply_count for it in pipeline)) + requests)
    process = Process([*command, port, connections, path], path.with_suffix(".log"))
    try:
        yield Client(process, path, depth)
    finally:
        process.end()
        path.unlink()
