"""Embeds English texts from Princeton University's WordNet 3.0: `embed.py glosses|phrases FOLDER COUNT`.

FOLDER/glosses.f32 or phrases.f32 then has at least COUNT rows of 384 floats. A later call continues that file.
A gloss is a definition with its examples. The phrases are the words, and all runs of two or three words in the glosses.
"""

import random
import re
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import numpy
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

MODEL, WEIGHTS, DIMENSION = "Xenova/all-MiniLM-L6-v2", "onnx/model_quantized.onnx", 384
PARTS = ("noun", "verb", "adj", "adv")
PIECE_ROWS, BATCH_ROWS = 5_000, 16


def wordnet(folder: Path) -> Path:
    """Returns the folder of WordNet's files. Unpacks Debian's package, unless it is installed."""
    installed, unpacked = Path("/usr/share/wordnet"), folder / "wordnet/usr/share/wordnet"
    if installed.exists():
        return installed
    if not unpacked.exists():
        subprocess.run(["apt-get", "download", "-qq", "wordnet-base"], cwd=folder, check=True)
        subprocess.run(["dpkg-deb", "--extract", max(folder.glob("wordnet-base_*.deb")), folder / "wordnet"], check=True)
    return unpacked


def glosses(folder: Path) -> set[str]:
    lines = (line for part in PARTS for line in (folder / f"data.{part}").read_text().splitlines())
    return {line.partition(" | ")[2].strip().lower() for line in lines if " | " in line}


def phrases(folder: Path) -> set[str]:
    found = set()
    for part in PARTS:
        for line in (folder / f"index.{part}").read_text().splitlines():
            if not line.startswith(" "):
                found.add(line.partition(" ")[0].replace("_", " "))
        for line in (folder / f"data.{part}").read_text().splitlines():
            for sentence in line.partition(" | ")[2].lower().split(";"):
                words = re.findall(r"[a-z0-9'-]+", sentence)
                for length in (2, 3):
                    found.update(" ".join(words[start : start + length]) for start in range(len(words) - length + 1))
    return found


def model() -> tuple[Any, Any]:
    """Downloads the model, and returns its session and its tokenizer."""
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.padding = None
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(hf_hub_download(MODEL, WEIGHTS), options, providers=["CPUExecutionProvider"])
    return session, tokenizer.compile()


def embed(session: Any, tokenizer: Any, piece: list[str]) -> bytes:
    """Returns the mean of each text's tokens, with length 1. Texts of one length share a batch, so none is padded."""
    tokens = [tokenizer.encode(text).ids for text in piece]
    rows = numpy.zeros((len(piece), DIMENSION), "<f4")
    for length in set(map(len, tokens)):
        places = [place for place, own in enumerate(tokens) if len(own) == length]
        for start in range(0, len(places), BATCH_ROWS):
            batch = places[start : start + BATCH_ROWS]
            ids = numpy.array([tokens[place] for place in batch], numpy.int64)
            inputs = {"input_ids": ids, "attention_mask": numpy.ones_like(ids), "token_type_ids": numpy.zeros_like(ids)}
            rows[batch] = session.run(None, inputs)[0].mean(axis=1)
    return bytes((rows / numpy.linalg.norm(rows, axis=1, keepdims=True)).tobytes())


def main() -> None:
    kind, folder, count = sys.argv[1], Path(sys.argv[2]), int(sys.argv[3])
    texts = {"glosses": glosses, "phrases": phrases}[kind]
    with open(folder / f"{kind}.f32", "ab") as file:
        done = file.tell() // (4 * DIMENSION)
        if done >= count:
            return
        file.truncate(done * 4 * DIMENSION)
        every = sorted(texts(wordnet(folder)))
        random.Random(0).shuffle(every)
        if count > len(every):
            sys.exit(f"WordNet has only {len(every):,} {kind}, not {count:,}")
        session, tokenizer = model()
        for start in range(done, count, PIECE_ROWS):
            end = min(start + PIECE_ROWS, count)
            file.write(embed(session, tokenizer, every[start:end]))
            file.flush()
            print(f"embedded {end:,} of {count:,} texts in {time.process_time():.0f} processor seconds", file=sys.stderr)


if __name__ == "__main__":
    main()
