"""Makes a vector for each passage: `average.py PASSAGES VECTORS`.

A model takes many milliseconds for a whole passage. So this embeds only the frequent words, each alone, and takes their weighted mean.
"""

import collections
import itertools
import math
import sys
from pathlib import Path

import numpy
from embed import DIMENSION, embed, model

# The first passages choose the words and their weights.
SAMPLE_COUNT, WORD_COUNT = 10_000, 8_000
# Turns capitals into small letters, and all other bytes into spaces.
LETTERS = bytes(byte | 32 if bytes([byte]).isalpha() else 32 for byte in range(256))


def words(line: bytes) -> list[bytes]:
    return line.rpartition(b"\t")[2].translate(LETTERS).split()


def main() -> None:
    passages, vectors = map(Path, sys.argv[1:3])
    with open(passages, "rb") as lines:
        counts = collections.Counter(word for line in itertools.islice(lines, SAMPLE_COUNT) for word in dict.fromkeys(words(line)))
    frequent = counts.most_common(WORD_COUNT)
    session, tokenizer = model()
    table = numpy.frombuffer(embed(session, tokenizer, [word.decode() for word, _ in frequent]), "<f4").reshape(-1, DIMENSION)
    # All words share one direction, which would make all passages alike.
    table = (table - table.mean(axis=0)) * numpy.array([[math.log(SAMPLE_COUNT / count)] for _, count in frequent], "<f4")
    places = {word: place for place, (word, _) in enumerate(frequent)}
    with open(passages, "rb") as lines, open(vectors.with_suffix(".part"), "wb") as file:
        for line in lines:
            row = table.take([places[word] for word in words(line) if word in places] or [0], axis=0).sum(axis=0)
            file.write((row / numpy.linalg.norm(row)).tobytes())
    vectors.with_suffix(".part").rename(vectors)


if __name__ == "__main__":
    main()
