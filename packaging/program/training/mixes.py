"""Reads mixes.txt, and turns its lines into requests. That file describes its syntax."""

import dataclasses
import hashlib
import itertools
import json
import random
import re
import shlex
import struct
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
RANDOM = random.Random(7)
SYLLABLES = [consonant + vowel for consonant in "bdfghklmnprstvw" for vowel in "aeiou"]
WORDS = ["".join(RANDOM.choices(SYLLABLES, k=RANDOM.randint(2, 4))) + RANDOM.choice(["", "", "s", "ing", "ed"]) for _ in range(4000)]
# As in a language, a word's frequency falls with its rank.
WORD_WEIGHTS = list(itertools.accumulate(1 / rank for rank in range(3, len(WORDS) + 3)))
PROSE = " ".join(RANDOM.choices(WORDS, cum_weights=WORD_WEIGHTS, k=150_000))
# Vectors lie around these points, as embeddings lie around topics.
TOPICS = [[RANDOM.gauss(0, 1) for _ in range(512)] for _ in range(40)]
NOISE = [RANDOM.gauss(0, 0.6) for _ in range(20_000)]
# Stands for <fresh> until a step is sent.
FRESH = b"@^@"
SCRIPTS = {path.stem: path.read_text() for path in (HERE / "scripts").glob("*.lua")}


def text(size: int) -> str:
    start = RANDOM.randrange(len(PROSE) - 2 * size)
    return PROSE[start : start + RANDOM.randint(size // 2, size * 3 // 2)]


def words(count: int) -> str:
    return " ".join(RANDOM.choices(WORDS, cum_weights=WORD_WEIGHTS, k=count))


def vector(length: int) -> list[float]:
    start = RANDOM.randrange(len(NOISE) - length)
    return [centre + noise for centre, noise in zip(RANDOM.choice(TOPICS), NOISE[start : start + length], strict=False)]


def document() -> str:
    legs = [{"to": words(1), "km": RANDOM.randrange(3000), "fare": round(RANDOM.uniform(5, 900), 2), "seats": [3, 14]}
            for _ in range(RANDOM.randint(2, 7))]
    owner = {"login": words(1), "note": text(40) + RANDOM.choice(["", "", "", ' "é"\n']), "phone": None}
    trip = {"title": words(4), "views": RANDOM.randrange(500), "paid": RANDOM.random() < 0.5, "owner": owner, "labels": ["a"], "legs": legs}
    return json.dumps(trip, separators=RANDOM.choice([(",", ":"), (",", ":"), (", ", ": ")]), ensure_ascii=False)


# Each function gets the text after the colon. Bytes travel as Latin-1.
PLACEHOLDERS: dict[str, Callable[[str], str]] = {
    "": lambda limit: str(int(RANDOM.random() * int(limit))),
    "real": lambda limits: f"{RANDOM.uniform(*map(float, limits.split(':'))):.5f}",
    "text": lambda size: text(int(size)),
    "bytes": lambda size: RANDOM.randbytes(int(size)).decode("latin-1"),
    "words": lambda count: words(int(count)),
    "vector": lambda length: struct.pack(f"<{length}f", *vector(int(length))).decode("latin-1"),
    "floats": lambda length: json.dumps([round(number, 4) for number in vector(int(length))]),
    "document": lambda _: document().encode().decode("latin-1"),
    "script": lambda name: SCRIPTS[name],
    "sha": lambda name: hashlib.sha1(SCRIPTS[name].encode()).hexdigest(),
}
PLACEHOLDER = re.compile(r"<([a-z]*):?([\w.:-]*)>")


@dataclasses.dataclass(frozen=True)
class Step:
    """Requests that one client sends together."""

    wire: bytes
    names: tuple[str, ...]
    source: str


class Line:
    def __init__(self, count: int, source: str) -> None:
        self.count, self.source = count, source
        expanded = re.sub(r"\(\( (.*?) \)\)(\d+)", lambda group: " ".join([group[1]] * int(group[2])), source)
        self.requests = [shlex.split(request) for request in expanded.split(" ; ")]
        self.names = tuple(request[0] for request in self.requests)

    def step(self, number: int, tag: str) -> Step:
        own = {"n": str(number), "tag": tag, "fresh": FRESH.decode()}

        def value(found: re.Match[str]) -> str:
            return own[found[1]] if found[1] in own else PLACEHOLDERS[found[1]](found[2])

        parts = []
        for request in self.requests:
            parts.append(f"*{len(request)}\r\n")
            for template in request:
                word = PLACEHOLDER.sub(value, template) if "<" in template else template
                parts.append(f"${len(word)}\r\n{word}\r\n")
        return Step("".join(parts).encode("latin-1"), self.names, self.source)


@dataclasses.dataclass
class Mix:
    fills: list[Line] = dataclasses.field(default_factory=list)
    lines: list[Line] = dataclasses.field(default_factory=list)

    def steps(self, count: int, tag: str) -> list[Step]:
        """Returns this many steps that are drawn by their weights, and then one of each line."""
        drawn = RANDOM.choices(self.lines, [line.count for line in self.lines], k=count)
        return [line.step(RANDOM.randrange(10**9), tag) for line in drawn + self.lines]


def read_mixes() -> dict[str, Mix]:
    mixes: dict[str, Mix] = {}
    for line in (HERE / "mixes.txt").read_text().replace("\n    ", " ").splitlines():
        if line.startswith("["):
            mix = mixes[line.strip("[]")] = Mix()
        elif line and not line.startswith("#"):
            count, source = line.removeprefix("fill ").split(maxsplit=1)
            (mix.fills if line.startswith("fill ") else mix.lines).append(Line(int(count), source))
    return mixes


MIXES = read_mixes()
