"""The documents and the queries of `bench/run search`.

The text is that of GCIDE, the GNU Collaborative International Dictionary of English, from Debian's package dict-gcide.
"""

import gzip
import itertools
import random
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from nodes import Failure

DICTIONARY = "usr/share/dictd/gcide.dict.dz"
# The first passages are runs of consecutive sentences. Each later one joins two runs.
CONSECUTIVE_COUNT = 100_000
# A passage ends with the sentence that reaches a length in this range.
WORD_COUNTS = range(60, 86)
SENTENCE_WORDS_MAX = 60
# The tag of rank r has a share in proportion to 1 / r.
TAGS = [
    "amber", "azure", "beige", "black", "blue", "bronze", "brown", "coral", "cream", "crimson", "cyan", "gold", "green", "grey",
    "indigo", "ivory", "jade", "lemon", "lilac", "lime", "maroon", "navy", "ochre", "olive", "orange", "pink", "plum", "purple", "red",
    "silver", "teal", "white",
]
NUMBER_COUNT = 1_000_000
# Each file has this many further passages, which the benchmark of vectors takes as its queries.
QUERY_COUNT = 200
# RediSearch's default, and so Quorate's.
STOP_WORDS = [
    "a", "is", "the", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "it", "no", "not", "of", "on", "or",
    "such", "that", "their", "then", "there", "these", "they", "this", "to", "was", "will", "with",
]


@dataclass(frozen=True)
class Row:
    title: str
    # The queries in the syntax of FT.SEARCH. A figure is their mean.
    queries: list[str]
    sort_field: str = ""


ROWS = {
    "word": Row("a common word", ["used", "form", "which", "small"]),
    "or": Row("an OR of six", ["water|light|small|body|place|form", "plant|animal|state|person|part|make"]),
    "phrase": Row("a common phrase", ['"one who"', '"see under"', '"united states"', '"called also"']),
    "prefix": Row("a prefix", ["con*", "inter*", "pla*", "stra*"]),
    "fuzzy": Row("a fuzzy word", ["%watter%", "%hous%", "%animel%", "%ligt%"]),
    "tag": Row("a tag sorted by a number", ["@tag:{amber}", "@tag:{black}", "@tag:{gold}"], "number"),
    "all": Row("all sorted by a tag", ["*"], "tag"),
}
# No document has this word, so the query shows the fixed cost of a request.
ABSENT = Row("an absent word", ["zzyzzx"])


def dictionary(folder: Path) -> Path:
    """Unpacks Debian's package, unless it is installed."""
    installed, unpacked = Path("/") / DICTIONARY, folder / "gcide" / DICTIONARY
    if installed.exists():
        return installed
    if not unpacked.exists():
        try:
            subprocess.run(["apt-get", "download", "-qq", "dict-gcide"], cwd=folder, check=True)
            subprocess.run(["dpkg-deb", "--extract", max(folder.glob("dict-gcide_*.deb")), folder / "gcide"], check=True)
        except (OSError, subprocess.CalledProcessError) as error:
            raise Failure(f"could not get Debian's dict-gcide ({error}): put its dictionary at {unpacked}") from None
    return unpacked


def sentences(folder: Path) -> list[str]:
    """Returns the dictionary's sentences in order, without pronunciations, etymologies, sources and markup."""
    text = gzip.decompress(dictionary(folder).read_bytes()).decode("ascii", "ignore")
    # The notes of the editors come before the first entry.
    text = text[text.index("\nA \\A\\") :]
    # Brackets within a word write an accent.
    text = re.sub(r"\[[^a-zA-Z\s\[\]]([a-zA-Z]{1,2})\]|\[(ae|oe)\]", r"\1\2", text)
    text = re.sub(r"\\[^\\\n]*\\(?: \([^)]*\))?", "", text)
    for _ in range(2):
        text = re.sub(r"\[[^\[\]]*\]", "", text)
    text = re.sub(r"[^a-zA-Z0-9\s.,;:!?'()-]|\b(?:[0-9]+|n|a|v|t|i|p|pr|vb|imp|adv|pl)\.", "", text)
    text = " ".join(text.split()).replace(" ,", ",").replace(" ;", ";")
    return [it for it in re.split(r"(?<=[.;!?]) ", text) if it.count(" ") < SENTENCE_WORDS_MAX and re.search("[a-zA-Z]", it)]


def lines(folder: Path) -> Iterator[str]:
    """Yields distinct passages without end, as lines of a tag, a number and the text. They are always the same."""
    every, source = sentences(folder), random.Random(0)
    tag_weights = list(itertools.accumulate(1 / rank for rank in range(1, len(TAGS) + 1)))
    last_start = len(every) - WORD_COUNTS.stop

    def run(start: int, word_count: int) -> str:
        end = start
        while word_count > 0:
            word_count -= every[end].count(" ") + 1
            end += 1
        return " ".join(every[start:end])

    def joined() -> str:
        word_count = source.choice(WORD_COUNTS)
        first = run(source.randrange(last_start), word_count // 3)
        return f"{first} {run(source.randrange(last_start), word_count - first.count(' ') - 1)}".strip()

    starts = [number * last_start // CONSECUTIVE_COUNT for number in range(CONSECUTIVE_COUNT)]
    source.shuffle(starts)
    seen = set()
    for text in itertools.chain((run(start, source.choice(WORD_COUNTS)) for start in starts), iter(joined, None)):
        if text not in seen:
            seen.add(text)
            yield f"{source.choices(TAGS, cum_weights=tag_weights)[0]}\t{source.randrange(NUMBER_COUNT)}\t{text}\n"


def stored(folder: Path, count: int) -> Path:
    """Returns a file with the lines for `count` documents, and writes it if it is missing."""
    path = folder / f"passages-{count}.tsv"
    if not path.exists():
        with open(path.with_suffix(".part"), "w") as file:
            file.writelines(itertools.islice(lines(folder), count + QUERY_COUNT))
        path.with_suffix(".part").rename(path)
    return path
