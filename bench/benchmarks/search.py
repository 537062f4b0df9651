"""Text and vector queries through the server, beside tantivy and hnswlib.

  bench/run search                         all parts; about 45 minutes the first time
  bench/run search text                    1,000,000 passages
  bench/run search vectors                 100,000 embeddings by a model
  bench/run search spliced                 200,000 averages of words, which suit a graph
  bench/run search --systems quorate       keeps the stored figures of the peers
  bench/run search --smoke                 a minute, once the tools are installed; prints, and changes no page
  bench/run search --render                only writes the page from the stored results

A run replaces only the stored figures of its own parts, sizes and systems. It installs the peers from PyPI into target/vectors, and
downloads a model from Hugging Face and Debian's dict-gcide and wordnet-base. The documents stay in target/search and target/vectors.
So does hnswlib's index with the figures of its one build; delete target/search/hnswlib-* to build it again.
QUORATE names a program that is built already, and QUORATE_VECTORS the example `vectors` of the crate `search`.
"""

import argparse
import contextlib
import hashlib
import itertools
import json
import os
import shutil
import statistics
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from comparison import machine, pages, passages, search_node, searches, steal, workers
from comparison.machine import ROOT, TARGET, say
from comparison.neighbours import DIMENSION, VECTOR_BYTES, Point
from comparison.passages import Row
from comparison.ratios import TRIALS, rotated
from comparison.search_node import Node, search
from comparison.searches import EFFORT, Build, Figures, Results, Text, Vectors
from comparison.systems import Quorate
from comparison.workers import PYTHON, Worker
from nodes import Failure, encoded

FOLDER = TARGET / "search"
COUNTS = {"text": 1_000_000, "vectors": 100_000, "spliced": 200_000}
GLOSS_QUERY_COUNT = 500
ROWS = passages.ROWS | {"absent": passages.ABSENT}
TEXT_SCHEMA = "text TEXT tag TAG SORTABLE number NUMERIC SORTABLE"
VECTOR_SCHEMA = f"number NUMERIC vector VECTOR HNSW 6 TYPE FLOAT32 DIM {DIMENSION} DISTANCE_METRIC COSINE"
COSTLY_QUERY = "con*|pro*|com*|int*"
WRITE_RATE, BULK_COUNT_MAX = 500, 100_000
# The tokenizers differ, and tantivy applies patterns to stems. A larger factor means that the systems answer different questions.
MATCHES_FACTOR_MAX = 1.5
EFFORTS = {"quorate": [1, 2, 3, 4, 6, EFFORT, 20, 40, 80, 160], "hnswlib": [10, 14, 20, 28, 40, 56, 80, 160, 320]}
FILTERS = {"all": "*", "half": f"(@number:[0 ({passages.NUMBER_COUNT // 2}])"}
# A system gets no higher effort once it has this recall.
RECALL_ENOUGH = 0.97


@dataclass(frozen=True)
class TextSystem:
    figures: Text
    # Takes a row and a rate of writes, and returns the processor milliseconds of a query.
    turn: Callable[[Row, int], float]
    node: Node | None = None


@dataclass(frozen=True)
class VectorSystem:
    figures: Vectors
    # Takes a filter and an effort, and returns the processor seconds and the neighbours of all queries.
    turn: Callable[[str, int], tuple[float, list[set[int]]]]
    node: Node | None = None


@dataclass(frozen=True)
class VectorData:
    """A file with the vectors of the queries, and then those of the documents."""

    path: Path
    query_count: int
    count: int
    # The names of the measured filters.
    filters: tuple[str, ...]

    def read(self) -> bytes:
        with self.path.open("rb") as file:
            return file.read((self.query_count + self.count) * VECTOR_BYTES)

    def worker(self, name: str, *program: object) -> contextlib.AbstractContextManager[Worker]:
        command = program or (PYTHON, ROOT / "bench/vectors/peer.py")
        return workers.started(name, [*command, name, self.path, DIMENSION, self.query_count, self.count])


def built[System: (TextSystem, VectorSystem)](
    stack: contextlib.ExitStack, start: Callable[[contextlib.ExitStack], System], trials: int
) -> System:
    """Builds the index in a new process for each trial. The last process stays for the queries."""
    own, latest = stack.enter_context(contextlib.ExitStack()), list[System]()

    def trial() -> Build:
        own.close()
        latest[:] = [start(own)]
        return latest[0].figures["builds"][0]

    builds = [steal.turn(trial) for _ in range(trials)]
    latest[0].figures["builds"] = builds
    return latest[0]


def requests(row: Row) -> list[bytes]:
    return [search(query, *(["SORTBY", row.sort_field] if row.sort_field else [])) for query in row.queries]


def text_node(stack: contextlib.ExitStack, count: int, folder: str) -> Node:
    lines = passages.stored(FOLDER, count).read_bytes().splitlines()

    def write(key: int, source: int) -> bytes:
        tag, number, text = lines[source].split(b"\t")
        return encoded("HSET", f"passage:{key}", "text", text, "tag", tag, "number", number)

    return stack.enter_context(search_node.started(folder, count, write))


def our_text(node: Node, seconds: float) -> TextSystem:
    build_seconds, resident_bytes = node.build(*TEXT_SCHEMA.split())
    matches = {name: sum(node.client.ask(request)[0] for request in requests(row)) for name, row in ROWS.items()}
    build = Build(seconds=round(build_seconds, 3), bytes=node.index_bytes(), resident_bytes=resident_bytes)
    figures = Text(builds=[build], matches=matches, ms={}, writing_ms={})
    return TextSystem(figures, lambda row, write_rate: node.turn(requests(row), seconds, write_rate), node)


def tantivy(stack: contextlib.ExitStack, count: int) -> Worker:
    # Its files are in memory, as Quorate's index is.
    folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-", dir="/dev/shm"))
    command = [PYTHON, ROOT / "bench/text/peer.py", passages.stored(FOLDER, count), count, folder, *passages.STOP_WORDS]
    return stack.enter_context(workers.started("tantivy", command))


def their_text(worker: Worker, seconds: float) -> TextSystem:
    def call(*request: object) -> Any:
        return json.loads(worker.ask(json.dumps(request)))

    build_seconds, size = call("build")
    matches = {name: call("matches", row.queries) for name, row in ROWS.items()}
    figures = Text(builds=[Build(seconds=round(build_seconds, 3), bytes=size)], matches=matches, ms={}, writing_ms={})
    return TextSystem(figures, lambda row, write_rate: call("turn", row.queries, row.sort_field, seconds, write_rate))


def check_matches(systems: list[TextSystem]) -> None:
    for name, row in ROWS.items():
        totals = [system.figures["matches"][name] for system in systems]
        if max(totals) > MATCHES_FACTOR_MAX * min(totals):
            raise Failure(f"the systems find different numbers of documents for {row.title}: {totals}")


def bulk_load(node: Node) -> searches.Load:
    kept, *rejected = steal.attempts(lambda: node.bulk_load(min(node.count, BULK_COUNT_MAX), requests(passages.ABSENT)[0]))
    # A repeat must not hide an error.
    kept["refused"] += sum(other["refused"] for other in rejected)
    return kept


def measure_text(count: int, folder: str, options: argparse.Namespace) -> dict[str, Figures]:
    with contextlib.ExitStack() as stack:
        systems, node = {}, None
        if "tantivy" in options.systems:
            systems["tantivy"] = built(stack, lambda own: their_text(tantivy(own, count), options.seconds), options.builds)
        if "quorate" in options.systems:
            systems["quorate"] = built(stack, lambda own: our_text(text_node(own, count, folder), options.seconds), options.builds)
            node = systems["quorate"].node
        check_matches(list(systems.values()))
        # Writes change the index, so their turns come last.
        for write_rate in (0, WRITE_RATE):
            say(f"queries beside {write_rate} writes a second")
            for number, (name, row) in itertools.product(range(options.rounds), (passages.ROWS if write_rate else ROWS).items()):
                for system in rotated(list(systems.values()), number):
                    times = system.figures["writing_ms"] if write_rate else system.figures["ms"]
                    times.setdefault(name, []).append(round(steal.turn(system.turn, row, write_rate), 4))
        if node:
            say("one core and two, and then a bulk load")
            node.wait_until_idle()
            figures = systems["quorate"].figures
            figures["rates"] = [[], []]
            for number in range(options.rounds):
                for core_count in rotated([1, 2], number):
                    rate = steal.turn(node.rate, search(COSTLY_QUERY), core_count, 5 * options.seconds)
                    figures["rates"][core_count - 1].append(round(rate, 2))
            figures["loads"] = [bulk_load(node) for _ in range(options.rounds)]
    return {name: system.figures for name, system in systems.items()}


def vector_data(part: str, count: int) -> VectorData:
    """Makes the vectors of a part, unless they are stored."""
    if part == "vectors":
        workers.run("embed the texts", PYTHON, ROOT / "bench/vectors/embed.py", "glosses", workers.FOLDER, GLOSS_QUERY_COUNT + count)
        return VectorData(workers.FOLDER / "glosses.f32", GLOSS_QUERY_COUNT, count, tuple(FILTERS))
    if not (path := FOLDER / f"vectors-{count}.f32").exists():
        workers.run("make the vectors", PYTHON, ROOT / "bench/vectors/average.py", passages.stored(FOLDER, count), path)
    return VectorData(path, passages.QUERY_COUNT, count, ("all",))


def true_neighbours(data: VectorData) -> dict[str, list[set[int]]]:
    truth = {}
    with data.worker("truth") as worker:
        worker.ask("insert")
        for among in data.filters:
            worker.ask(f"search {among} 0 {data.query_count}")
            truth[among] = worker.found()
    return truth


def nearest(queries: bytes, among: str, effort: int) -> list[bytes]:
    query = f"{FILTERS[among]}=>[KNN 10 @vector $blob EF_RUNTIME {effort} AS distance]"
    blobs = (queries[start : start + VECTOR_BYTES] for start in range(0, len(queries), VECTOR_BYTES))
    return [search(query, "PARAMS", 2, "blob", blob, "SORTBY", "distance") for blob in blobs]


def vector_node(stack: contextlib.ExitStack, folder: str, documents: bytes) -> Node:
    def write(key: int, source: int) -> bytes:
        # The filter passes the even keys, as in the peers. The product scatters the numbers within each half.
        half, start = passages.NUMBER_COUNT // 2, source * VECTOR_BYTES
        number = key % 2 * half + source * 2_654_435_761 % half
        return encoded("HSET", f"passage:{key}", "number", number, "vector", documents[start : start + VECTOR_BYTES])

    return stack.enter_context(search_node.started(folder, len(documents) // VECTOR_BYTES, write))


def our_vectors(node: Node, queries: bytes) -> VectorSystem:
    def turn(among: str, effort: int) -> tuple[float, list[set[int]]]:
        before = node.system.cpu_seconds()
        replies = [node.client.ask(request) for request in nearest(queries, among, effort)]
        return node.system.cpu_seconds() - before, [{int(key.partition(":")[2]) for key in reply[1:]} for reply in replies]

    seconds, _ = node.build(*VECTOR_SCHEMA.split())
    build = Build(seconds=round(seconds, 3), bytes=machine.allocated_bytes(node.pid), counted_bytes=node.data_bytes() + node.index_bytes())
    return VectorSystem(Vectors(builds=[build], all=[], half=[]), turn, node)


def library(worker: Worker, data: VectorData, figures: Vectors) -> VectorSystem:
    return VectorSystem(figures, lambda among, effort: (worker.timed(f"search {among} {effort} {data.query_count}"), worker.found()))


def kept_index(data: VectorData, processor: str) -> Path:
    """Returns the place of hnswlib's index. Its name covers all that the index and the time of its build depend on."""
    digest = hashlib.sha256(data.read())
    digest.update((ROOT / "bench/vectors/peer.py").read_bytes() + f"{workers.pins()['hnswlib']} {processor}".encode())
    return FOLDER / f"hnswlib-{data.count}-{digest.hexdigest()[:12]}.index"


def their_vectors(worker: Worker, data: VectorData, index: Path) -> VectorSystem:
    # The figures are written last, so an interrupted run leaves no index that looks complete.
    record = index.with_suffix(".json")
    if record.exists() and index.exists():
        say(f"hnswlib reads {index}")
        worker.ask(f"load {index}")
    else:
        record.unlink(missing_ok=True)
        # The worker already holds Python and its input.
        empty_bytes = machine.allocated_bytes(worker.pid)
        build = Build(seconds=round(worker.timed("insert"), 3), bytes=machine.allocated_bytes(worker.pid) - empty_bytes)
        worker.ask(f"save {index}")
        record.write_text(json.dumps(build))
    return library(worker, data, Vectors(builds=[json.loads(record.read_text())], all=[], half=[]))


def curve(system: VectorSystem, among: str, efforts: list[int], truth: list[set[int]]) -> list[Point]:
    """Finds the recall of rising efforts. This also warms the system up."""
    points: list[Point] = []
    for effort in efforts:
        pairs = zip(system.turn(among, effort)[1], truth, strict=True)
        recall = statistics.mean(len(found & true) / len(true) for found, true in pairs)
        points.append({"effort": effort, "recall": round(recall, 4), "rates": []})
        if recall >= RECALL_ENOUGH and effort >= EFFORT:
            break
    return points


def measure_vectors(data: VectorData, folder: str, options: argparse.Namespace) -> dict[str, Figures]:
    truth, turns = true_neighbours(data), list[tuple[VectorSystem, str, Point]]()

    def traced(system: VectorSystem, among: str, name: str) -> list[Point]:
        points = curve(system, among, EFFORTS[name], truth[among])
        turns.extend((system, among, point) for point in points)
        return points

    with contextlib.ExitStack() as stack:
        systems, node, pool = {}, None, ThreadPoolExecutor(1)
        stack.callback(pool.shutdown, wait=False)
        # hnswlib's build is long, so it runs beside Quorate's.
        peer = None
        if "hnswlib" in options.systems:
            peer = pool.submit(their_vectors, stack.enter_context(data.worker("hnswlib")), data, kept_index(data, options.processor))
        if "quorate" in options.systems:
            documents = data.read()
            queries, documents = documents[: data.query_count * VECTOR_BYTES], documents[data.query_count * VECTOR_BYTES :]
            ours = systems["quorate"] = built(stack, lambda own: our_vectors(vector_node(own, folder, documents), queries), options.builds)
            node, index = ours.node, stack.enter_context(data.worker("hnsw", workers.vector_index()))
            index.ask("insert")
            index.ask("finish")
            ours.figures["alone"] = traced(library(index, data, ours.figures), "all", "quorate")
        if peer:
            systems["hnswlib"] = peer.result()
        say("queries at each effort")
        for name, system in systems.items():
            system.figures["all"] = traced(system, "all", name)
            system.figures["half"] = traced(system, "half", name) if "half" in data.filters else []
        for number in range(options.rounds):
            for system, among, point in rotated(turns, number):
                point["rates"].append(round(data.query_count / steal.turn(system.turn, among, point["effort"])[0], 1))
        if node:
            times = [steal.turn(node.turn, nearest(queries, "all", EFFORT), options.seconds, WRITE_RATE) for _ in range(options.rounds)]
            systems["quorate"].figures["writing_ms"] = [round(it, 4) for it in times]
    return {name: system.figures for name, system in systems.items()}


def measure(results: Results, options: argparse.Namespace) -> None:
    FOLDER.mkdir(parents=True, exist_ok=True)
    os.environ |= {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
    workers.install()
    Quorate.program = machine.build_quorate() if "quorate" in options.systems else None
    folder = machine.work_folder(options.dir)
    try:
        for part, count in ((it, count) for it in options.parts or COUNTS for count in options.counts or [COUNTS[it]]):
            if not (names := [name for name in searches.SYSTEMS[part] if name in options.systems]):
                continue
            say(f"{part}: building the indexes of {count:,} documents")
            described = machine.describe(folder, [], Quorate.program or "true")
            options.processor = described["processor"]
            versions = {"Quorate": described["versions"]["Quorate"]} if "quorate" in names else {}
            versions |= {name: version for name, version in workers.pins().items() if name in names}
            data = None if part == "text" else vector_data(part, count)
            for name, figures in (measure_vectors(data, folder, options) if data else measure_text(count, folder, options)).items():
                figures["machine"] = described | {"versions": versions}
                searches.record(results, part, count, name, figures)
            # An interrupted run keeps its finished sizes for --render.
            if options.publish:
                (ROOT / searches.RESULTS).write_text(json.dumps(results, separators=(",", ":")) + "\n")
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def main() -> None:
    systems = ["quorate", "tantivy", "hnswlib"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help="text, vectors or spliced (default: all)")
    parser.add_argument("--counts", type=int, nargs="+", default=[], metavar="N", help="the numbers of documents (default: as above)")
    parser.add_argument("--systems", nargs="+", choices=systems, default=systems)
    parser.add_argument("--rounds", type=int, default=TRIALS, help="the turns at each row; fewer than %(default)s change no page")
    parser.add_argument("--builds", type=int, default=TRIALS, help="the builds of each index but hnswlib's (default: %(default)s)")
    parser.add_argument("--seconds", type=float, default=0.2, help="the least time of a turn (default: 0.2)")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--render", action="store_true")
    if parser.parse_args().smoke:
        parser.set_defaults(counts=[10_000], rounds=1, builds=1, seconds=0.05)
    options = parser.parse_args()
    if not set(options.parts) <= set(searches.SYSTEMS):
        parser.error("a part is text, vectors or spliced")
    if min(options.rounds, options.builds) < 1 or min(options.counts, default=1_000) < 1_000:
        parser.error("--rounds and --builds must be at least 1, and each of --counts at least 1000")
    options.publish = not options.smoke and options.rounds >= TRIALS
    results = {} if options.smoke else searches.stored()
    if not options.render:
        measure(results, options)
        print(*(line for part in searches.parts(results).values() for line in [*part, ""]), sep="\n")
    if options.publish:
        pages.replace_parts(ROOT / searches.PAGE, searches.parts(results))
