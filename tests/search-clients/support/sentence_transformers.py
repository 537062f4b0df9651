"""Stands in for the package sentence-transformers, which needs gigabytes of PyTorch.

It runs the real model all-mpnet-base-v2 with numpy, whichever model a test names. So the tests' thresholds keep their meaning.
As a script, it downloads the model into a folder.
"""

import functools
import hashlib
import os
import sys
from pathlib import Path
from typing import Any

import numpy as np
from huggingface_hub import hf_hub_download
from safetensors.numpy import load_file
from tokenizers import Tokenizer

FILES = {"model.safetensors": "78c0197b6159d92658e319bc1d72e4c73a9a03dd03815e70e555c5ef05615658",
         "tokenizer.json": "b8be2c30ba5dd723a6d5ee26d013da103d5408d92ddcb23747622f9e48f1d842"}
LAYER_COUNT, HEAD_COUNT, HEAD_WIDTH = 12, 12, 64


class SentenceTransformer:
    def __init__(self, model: str, **options: object) -> None:
        pass

    def encode(self, texts: list[str], **options: object) -> Any:
        return np.array([embed(text) for text in texts])


@functools.cache
def load() -> tuple[Any, dict[str, Any]]:
    folder = Path(os.environ["EMBEDDING_MODEL"])
    return Tokenizer.from_file(str(folder / "tokenizer.json")).compile(), load_file(folder / "model.safetensors")


@functools.cache
def embed(text: str) -> Any:
    """Returns the mean of the tokens' last states, with a length of 1."""
    tokenizer, weights = load()
    tokens = tokenizer.encode(text, padding=None).ids
    # Positions begin behind that of padding.
    states = weights["embeddings.word_embeddings.weight"][tokens] + weights["embeddings.position_embeddings.weight"][2:len(tokens) + 2]
    states = normalize("embeddings.LayerNorm", states)
    bias = weights["encoder.relative_attention_bias.weight"][distance_buckets(len(tokens))].transpose(2, 0, 1)
    for number in range(LAYER_COUNT):
        layer = f"encoder.layer.{number}"
        states = normalize(f"{layer}.attention.LayerNorm", states + attend(f"{layer}.attention.attn", states, bias))
        wide = linear(f"{layer}.intermediate.dense", states)
        wide *= 0.5 + 0.5 * np.tanh(0.7978846 * (wide + 0.044715 * wide * wide * wide))
        states = normalize(f"{layer}.output.LayerNorm", states + linear(f"{layer}.output.dense", wide))
    mean = states.mean(axis=0)
    return mean / np.linalg.norm(mean)


def distance_buckets(count: int) -> Any:
    """Maps each pair of positions to one of 32 biases. Distances from 8 to 128 share them on a logarithmic scale."""
    ahead = np.arange(count)[None, :] - np.arange(count)[:, None]
    far = 8 + (2 * np.log2(np.maximum(abs(ahead), 8) / 8)).astype(int)
    return 16 * (ahead > 0) + np.where(abs(ahead) < 8, abs(ahead), np.minimum(far, 15))


def attend(name: str, states: Any, bias: Any) -> Any:
    queries, keys, values = (linear(f"{name}.{part}", states).reshape(-1, HEAD_COUNT, HEAD_WIDTH).swapaxes(0, 1) for part in "qkv")
    scores = queries @ keys.swapaxes(1, 2) / HEAD_WIDTH**0.5 + bias
    shares = np.exp(scores - scores.max(axis=-1, keepdims=True))
    mixed = shares / shares.sum(axis=-1, keepdims=True) @ values
    return linear(f"{name}.o", mixed.swapaxes(0, 1).reshape(states.shape))


def linear(name: str, states: Any) -> Any:
    weights = load()[1]
    return states @ weights[f"{name}.weight"].T + weights[f"{name}.bias"]


def normalize(name: str, states: Any) -> Any:
    weights, centered = load()[1], states - states.mean(axis=-1, keepdims=True)
    return centered / np.sqrt(centered.var(axis=-1, keepdims=True) + 1e-5) * weights[f"{name}.weight"] + weights[f"{name}.bias"]


if __name__ == "__main__":
    for file, digest in FILES.items():
        with open(hf_hub_download("sentence-transformers/all-mpnet-base-v2", file, local_dir=sys.argv[1]), "rb") as content:
            if hashlib.file_digest(content, "sha256").hexdigest() != digest:
                sys.exit(f"the model's {file} is not the pinned one")
