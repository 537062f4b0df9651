"""Measures how long clients pause while one large, busy value moves to another shard.

  bench/run shards-large              a list, a sorted set and a stream of 1 GiB: about a minute each;
                                      needs 8 GiB of memory and 4 GiB of disk
  bench/run shards-large --mib N      another size
  bench/run shards-large --smoke      seconds

The first rewrites its figures in docs/operating/shards.md.
Two shards have one node each. The second holds the value, and is removed while clients write to that key as fast as they can.
QUORATE and QUORATE_LOAD name programs that are built already.
"""

import argparse
import dataclasses
import itertools
import random
import shutil
import socket
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from comparison import machine, pages, report
from comparison.sharded import PAGE, Cluster, Shard, started
from comparison.systems import Quorate
from nodes import Failure, request, wait_until

MIB, ELEMENT_BYTES, CONNECTIONS, PIPELINE = 1_024, 128, 4, 128
# The elements that one script adds, and the different pipelines of each connection.
FILL_COUNT, PIPELINE_COUNT = 1_000, 1_000
PATIENCE_SECONDS = 300
# Reads some entries, and leaves the first of them pending.
CONSUME = """local entries = redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', ARGV[1], 'STREAMS', KEYS[1], '>')[1][2]
for i = 2, #entries do redis.call('XACK', KEYS[1], 'g', entries[i][1]) end"""
Commands = list[tuple[object, ...]]


def element(number: int) -> str:
    return str(number).rjust(ELEMENT_BYTES, "x")


def list_writes(key: str, count: int) -> Commands:
    return [("RPUSH", key, element(count)), ("LPOP", key)] * (PIPELINE // 2)


def sorted_set_writes(key: str, count: int) -> Commands:
    return [("ZINCRBY", key, random.randrange(count), element(random.randrange(count))) for _ in range(PIPELINE)]


def stream_writes(key: str, count: int) -> Commands:
    add: Commands = [("XADD", key, "MAXLEN", count, "*", "f", element(count))]
    return [*add * (PIPELINE - 1), ("EVAL", CONSUME, 1, key, PIPELINE // 2)]


@dataclasses.dataclass(frozen=True)
class Kind:
    # The arguments of the call that adds `element`, which has the number `i`.
    add: str
    # The number of times that the value holds each element.
    copies: int
    length: str
    writes: Callable[[str, int], Commands]


KINDS = {
    "list": Kind("'RPUSH', KEYS[1], element", 1, "LLEN", list_writes),
    "zset": Kind("'ZADD', KEYS[1], i, element", 2, "ZCARD", sorted_set_writes),
    "stream": Kind("'XADD', KEYS[1], '*', 'f', element", 1, "XLEN", stream_writes),
}


def ask(shard: Shard, *words: object) -> str:
    reply = request(shard.ports[0], *map(str, words), seconds=PATIENCE_SECONDS)
    if reply.startswith("-"):
        raise Failure(f"{words[0]} has failed: {reply}")
    return reply.removeprefix(":")


@dataclasses.dataclass(frozen=True)
class Sample:
    """One pipeline, until all its writes are acknowledged."""

    end: float
    seconds: float
    is_redirected: bool


def encode(commands: Commands) -> bytes:
    def one(words: tuple[object, ...]) -> str:
        return f"*{len(words)}\r\n" + "".join(f"${len(str(word))}\r\n{word}\r\n" for word in words)

    return "".join(map(one, [*commands, ("PING",)])).encode()


def send(connection: socket.socket, pipeline: bytes) -> int | None:
    """Sends a pipeline, and reads its replies. Returns the port of a redirection."""
    connection.sendall(pipeline)
    replies = b"\r\n"
    while not replies.endswith(b"+PONG\r\n"):
        if not (part := connection.recv(1 << 16)):
            raise Failure("a node has closed a connection")
        replies += part
    error = replies.partition(b"\r\n-")[2].partition(b"\r\n")[0].decode()
    if error and not error.startswith("MOVED"):
        raise Failure(f"a write has failed: {error}")
    return int(error.rpartition(":")[2]) if error else None


def write_until_moved(port: int, pipelines: list[bytes], has_failed: threading.Event) -> list[Sample]:
    samples: list[Sample] = []
    with socket.create_connection(("127.0.0.1", port), PATIENCE_SECONDS) as connection:
        for pipeline in itertools.takewhile(lambda _: not has_failed.is_set(), itertools.cycle(pipelines)):
            began = time.monotonic()
            if new_port := send(connection, pipeline):
                with socket.create_connection(("127.0.0.1", new_port), PATIENCE_SECONDS) as other:
                    if send(other, pipeline):
                        raise Failure("the new owner has redirected a write")
            samples.append(Sample(time.monotonic(), time.monotonic() - began, bool(new_port)))
            if new_port:
                break
    return samples


def fill(shard: Shard, name: str, count: int) -> str:
    """Gives a shard a value. Returns its key."""
    key = next(key for key in map(str, range(1_000)) if request(shard.direct_ports[0], "EXISTS", key) == ":0")
    script = f"""for i = ARGV[1], ARGV[1] + {FILL_COUNT - 1} do
        local element = string.rep('x', {ELEMENT_BYTES} - #tostring(i)) .. i
        redis.call({KINDS[name].add})
    end"""
    with socket.create_connection(("127.0.0.1", shard.direct_ports[0]), PATIENCE_SECONDS) as connection:
        starts = range(0, count, FILL_COUNT)
        for at in range(0, len(starts), 8):
            send(connection, encode([("EVAL", script, 1, key, start) for start in starts[at : at + 8]]))
    if name == "stream":
        ask(shard, "XGROUP", "CREATE", key, "g", "$")
    shard.wait_until_saved()
    return key


def measure(cluster: Cluster, name: str, size: int, calm_seconds: float) -> list[str]:
    """Returns the row of one type."""
    kind, (first, second) = KINDS[name], cluster.shards
    count = max(size // (ELEMENT_BYTES * kind.copies * FILL_COUNT), 1) * FILL_COUNT
    key = fill(second, name, count)
    mib = int(ask(second, "MEMORY", "USAGE", key)) / 2**20
    pipeline_count = min(PIPELINE_COUNT, count // PIPELINE)
    pipelines = [[encode(kind.writes(key, count)) for _ in range(pipeline_count)] for _ in range(CONNECTIONS)]
    has_failed = threading.Event()
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        writers = [pool.submit(write_until_moved, second.direct_ports[0], own, has_failed) for own in pipelines]
        try:
            time.sleep(calm_seconds)
            began = time.monotonic()
            ask(first, "QUORATE", "SHARD", "REMOVE", 2)
            wait_until("the value to move", lambda: all(writer.done() for writer in writers), seconds=PATIENCE_SECONDS)
        finally:
            has_failed.set()
        samples = [sample for writer in writers for sample in writer.result()]
    # A redirection may fall between a push and its pop.
    if not count <= (length := int(ask(first, kind.length, key))) <= count + CONNECTIONS:
        raise Failure(f"the {name} has arrived with {length:,} of {count:,} elements")
    calm, moving = [it for it in samples if it.end < began], [it for it in samples if it.end >= began]
    seconds = max(it.end for it in moving) - began

    def longest(samples: list[Sample]) -> str:
        return f"{max((it.seconds for it in samples), default=0) * 1e3:,.0f} ms"

    rates = [f"{round(len(some) * PIPELINE / span, -2):,.0f}" for some, span in ((calm, calm_seconds), (moving, seconds))]
    pause = longest([it for it in moving if it.is_redirected])
    return [name, f"{mib:,.0f} MiB", f"{seconds:.1f} s", pause, longest(moving), longest(calm), *reversed(rates)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--mib", type=int, default=MIB)
    parser.add_argument("--types", nargs="+", choices=list(KINDS), default=list(KINDS))
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    size, calm_seconds = (1 << 20, 0.2) if options.smoke else (options.mib << 20, 3)
    Quorate.program, generator = machine.build(False)
    folder, rows = machine.work_folder(options.dir), []
    try:
        origin = report.origin(machine.describe(folder, [], Quorate.program), "bench/run shards-large")
        for name in options.types:
            machine.say(f"moving a {name}")
            with started(2, folder, generator, nodes=1) as cluster:
                cluster.add(2)
                rows.append(measure(cluster, name, size, calm_seconds))
                machine.say(f"it took {rows[-1][2]}, with a pause of {rows[-1][3]}")
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    head = ["type", "size", "move", "pause at the handover", "slowest pipeline", "before the move", "writes a second", "before the move"]
    method = f"Two shards had one node each. {CONNECTIONS} connections wrote to the key at full speed, in pipelines of {PIPELINE}."
    part = [*report.paragraph(" ".join([*origin[:-1], method])), *report.table(head, rows)]
    print(*part, sep="\n")
    if size == MIB << 20 and options.types == list(KINDS):
        pages.replace_parts(PAGE, {"large": part})
