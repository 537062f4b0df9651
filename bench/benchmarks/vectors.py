"""Queries for the nearest vectors, beside hnswlib, faiss and Redis's vector sets.

  bench/run vectors                   200,000 and 1,000,000 vectors; over an hour, and 16 GiB of memory
  bench/run vectors --counts 50000    other sizes
  bench/run vectors --smoke           a minute, once the tools are installed

It compares the indexes without a server, and only prints; `bench/run search` publishes what a client gets. Times are those of one thread.
The brackets hold Quorate's figure divided by the other's. The vectors are embeddings of short texts from Princeton University's WordNet.
Redis's times include its protocol, and it keeps no originals. hnswlib calls its filter through Python, which lowers its rate.

It installs the peers from PyPI, and downloads a model from Hugging Face and Debian's wordnet-base. These and the embeddings stay in
target/vectors. QUORATE_VECTORS names the example `vectors` of the crate `search`, if it is built already.
"""

import argparse
import contextlib
import os
import statistics
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from comparison import machine, neighbours, steal, workers
from comparison.machine import ROOT, say
from comparison.neighbours import DIMENSION, Figures, Point, Results
from comparison.ratios import rotated
from comparison.workers import FOLDER, PYTHON, Worker, run
from nodes import Process, request, wait_until

SCRIPTS = ROOT / "bench/vectors"
QUERY_COUNT = 500
# The efforts of each system's queries, without and with the filter.
EFFORTS = {
    "flat": {"all": [0]},
    "faiss": {"all": [0]},
    "hnsw": {"all": [1, 2, 4, 6, 10, 20], "few": [10]},
    "hnswlib": {"all": [10, 20, 40, 80, 160], "few": [10]},
    "redis": {"all": [10, 20, 40, 80, 160], "few": [10]},
}
# Exact and filtered queries are slow, so fewer are asked.
SLOW_QUERY_COUNT = 100


@contextlib.contextmanager
def started(name: str, count: int, program: Path) -> Iterator[Worker]:
    command = [*([program] if name in ("flat", "hnsw") else [PYTHON, SCRIPTS / "peer.py"]), name]
    command += [FOLDER / "phrases.f32", DIMENSION, QUERY_COUNT, count]
    with contextlib.ExitStack() as stack:
        server = None
        if name == "redis":
            (port,) = machine.free_ports(1)
            server = Process([machine.reference("redis"), "--bind", "127.0.0.1", "--port", port, "--save", ""], FOLDER / "redis.log")
            stack.callback(server.end)
            wait_until("Redis to listen", lambda: answers(port))
            command.append(port)
        worker = stack.enter_context(workers.started(name, command))
        worker.pid = (server or worker.process).pid
        yield worker


def answers(port: int) -> bool:
    try:
        return bool(request(port, "PING") == "+PONG")
    except OSError:
        return False


def true_neighbours(count: int, program: Path) -> dict[str, list[set[int]]]:
    truth = {}
    with started("truth", count, program) as worker:
        worker.ask("insert")
        for among in ("all", "few"):
            worker.ask(f"search {among} 0 {QUERY_COUNT}")
            truth[among] = worker.found()
    return truth


def build(worker: Worker) -> Figures:
    say(f"building the index of {worker.name}")
    before = machine.resident_bytes(worker.pid)
    insert_seconds, finish_seconds = worker.timed("insert"), worker.timed("finish")
    grown = machine.resident_bytes(worker.pid) - before
    return {"insert_seconds": insert_seconds, "finish_seconds": finish_seconds, "bytes": grown, "all": [], "few": []}


def measure(count: int, program: Path, options: argparse.Namespace) -> dict[str, Figures]:
    truth = true_neighbours(count, program)
    with contextlib.ExitStack() as stack:
        running = {name: stack.enter_context(started(name, count, program)) for name in options.systems}
        pool = ThreadPoolExecutor(options.builds)
        stack.callback(pool.shutdown, wait=False, cancel_futures=True)
        figures = dict(zip(running, pool.map(build, running.values()), strict=True))
        turns = [(name, among, effort) for name in running for among, efforts in EFFORTS[name].items() for effort in efforts]
        rates: dict[tuple[str, str, int], list[float]] = {turn: [] for turn in turns}
        recalls = {}
        for number in range(options.rounds):
            say(f"{count:,} vectors, round {number + 1} of {options.rounds}")
            for turn in rotated(turns, number):
                name, among, effort = turn
                asked = QUERY_COUNT if among == "all" and effort else SLOW_QUERY_COUNT
                rates[turn].append(asked / steal.turn(running[name].timed, f"search {among} {effort} {asked}"))
                pairs = zip(running[name].found(), truth[among][:asked], strict=True)
                recalls[turn] = statistics.mean(len(found & true) / len(true) for found, true in pairs)
    for turn in turns:
        name, among, effort = turn
        point: Point = {"effort": effort, "recall": round(recalls[turn], 4), "rates": [round(it, 1) for it in rates[turn]]}
        (figures[name]["all"] if among == "all" else figures[name]["few"]).append(point)
    return figures


def prepare(count: int) -> Path:
    """Installs the peers, embeds the texts, and returns Quorate's program."""
    workers.install()
    run("embed the texts", PYTHON, SCRIPTS / "embed.py", "phrases", FOLDER, QUERY_COUNT + count)
    return workers.vector_index()


def describe(systems: list[str]) -> dict[str, object]:
    described = machine.describe(FOLDER, systems, "true")
    pins = workers.pins()
    described["versions"] |= {"Quorate": f"at commit {machine.output('git', 'rev-parse', '--short', 'HEAD')}"}
    described["versions"] |= {name: pins[pin] for name, pin in [("hnswlib", "hnswlib"), ("faiss", "faiss-cpu")] if name in systems}
    return dict(described)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--counts", type=int, nargs="+", default=[200_000, 1_000_000], metavar="N", help="the numbers of vectors")
    parser.add_argument("--systems", nargs="+", choices=EFFORTS, default=list(EFFORTS), help="flat and hnsw are Quorate's fields")
    parser.add_argument("--rounds", type=int, default=5, help="the turns of each system at each effort (default: 5)")
    parser.add_argument("--builds", type=int, default=1, help="the indexes that are built at the same time (default: 1)")
    parser.add_argument("--smoke", action="store_true")
    if parser.parse_args().smoke:
        parser.set_defaults(counts=[10_000], rounds=1)
    options = parser.parse_args()
    if min(options.rounds, options.builds) < 1 or min(options.counts) < 1_000:
        parser.error("--rounds and --builds must be at least 1, and each of --counts at least 1000")
    os.environ |= {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
    program = prepare(max(options.counts))
    described, command = describe(options.systems), " ".join(["bench/run vectors", *sys.argv[1:]])
    for count in options.counts:
        results = Results(machine=described, command=command, sizes={str(count): measure(count, program, options)})
        print(*(line for part in neighbours.parts(results).values() for line in [*part, ""]), sep="\n", flush=True)
