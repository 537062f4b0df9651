"""One other system in a benchmark of vectors: `peer.py truth|faiss|hnswlib|redis FILE DIMENSION QUERIES COUNT [PORT]`.

The file has QUERIES vectors of length 1, and then COUNT documents. The program prints a line when it is ready, and answers these lines:

  insert                      adds all documents
  save PATH, load PATH        writes hnswlib's index, or reads it instead of `insert`
  finish                      does the remaining work of the build
  search AMONG EFFORT COUNT   finds ten neighbours for COUNT queries among `all` documents, every second (`half`) or every hundredth (`few`)
  found                       prints the last search's documents as JSON
"""

import json
import sys
from typing import Any

import faiss
import hnswlib
import numpy
import redis

NEIGHBOURS, FILTER_STRIDE = 10, 100
STRIDES = {"all": 1, "half": 2, "few": FILTER_STRIDE}
# The defaults of hnswlib, RediSearch and vector sets.
LINKS, BUILD_EFFORT = 16, 200


class Truth:
    """Measures every distance."""

    def __init__(self, documents: Any) -> None:
        self.documents = documents

    def search(self, queries: Any, stride: int, effort: int) -> Any:
        documents = self.documents[::stride]
        batches = (queries[start : start + 100] @ documents.T for start in range(0, len(queries), 100))
        return [numpy.argpartition(row, -NEIGHBOURS)[-NEIGHBOURS:] * stride for batch in batches for row in batch]


class Faiss:
    def __init__(self, documents: Any) -> None:
        self.index = faiss.IndexFlatIP(documents.shape[1])
        self.index.add(documents)

    def search(self, queries: Any, stride: int, effort: int) -> Any:
        return [self.index.search(query[None], NEIGHBOURS)[1][0] for query in queries]


class Hnswlib:
    def __init__(self, documents: Any, path: str | None = None) -> None:
        self.index = hnswlib.Index("ip", documents.shape[1])
        if path:
            self.index.load_index(path)
        else:
            self.index.init_index(len(documents), M=LINKS, ef_construction=BUILD_EFFORT)
            self.index.add_items(documents, num_threads=1)
        self.filters = {it: (bytes([1] + [0] * (it - 1)) * (len(documents) // it + 1)).__getitem__ for it in STRIDES.values() if it > 1}

    def search(self, queries: Any, stride: int, effort: int) -> Any:
        # The library answers these one after the other, without Python in between.
        self.index.set_ef(effort)
        return self.index.knn_query(queries, NEIGHBOURS, num_threads=1, filter=self.filters.get(stride))[0]


class Redis:
    def __init__(self, documents: Any) -> None:
        client = redis.Redis("127.0.0.1", int(sys.argv[6]), protocol=2, socket_timeout=None)
        self.pipeline: Any = client.pipeline(transaction=False)
        for number, vector in enumerate(documents):
            attributes = [] if number % FILTER_STRIDE else ["SETATTR", '{"few":1}']
            self.pipeline.execute_command("VADD", "set", "FP32", vector.tobytes(), number, "EF", BUILD_EFFORT, "M", LINKS, *attributes)
            if number % 500 == 0:
                self.pipeline.execute()
        self.pipeline.execute()

    def search(self, queries: Any, stride: int, effort: int) -> Any:
        flags = ["FILTER", ".few == 1", "FILTER-EF", effort * FILTER_STRIDE] if stride == FILTER_STRIDE else []
        for query in queries:
            self.pipeline.execute_command("VSIM", "set", "FP32", query.tobytes(), "COUNT", NEIGHBOURS, "EF", effort, "NOTHREAD", *flags)
        return self.pipeline.execute()


def main() -> None:
    name, path = sys.argv[1:3]
    dimension, query_count, count = map(int, sys.argv[3:6])
    rows = numpy.fromfile(path, "<f4", (query_count + count) * dimension).reshape(-1, dimension)
    index: Any = None
    found = []
    print("ready", flush=True)
    for line in sys.stdin:
        reply = "done"
        match line.split():
            case ["insert"]:
                index = {"truth": Truth, "faiss": Faiss, "hnswlib": Hnswlib, "redis": Redis}[name](rows[query_count:])
            case ["save", *_]:
                index.index.save_index(line.removeprefix("save").strip())
            case ["load", *_]:
                index = Hnswlib(rows[query_count:], line.removeprefix("load").strip())
            case ["finish"]:
                pass
            case ["search", among, effort, asked]:
                found = index.search(rows[: int(asked)], STRIDES[among], int(effort))
            case ["found"]:
                reply = json.dumps([[int(document) for document in row] for row in found])
            case words:
                sys.exit(f"unknown request {words}")
        print(reply, flush=True)


if __name__ == "__main__":
    main()
