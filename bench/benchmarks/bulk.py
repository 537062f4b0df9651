"""The delay that an MSET, DEL or EXEC of 100,000 keys causes for another client, beside Redis.

  bench/run bulk            about two minutes
  bench/run bulk --smoke    seconds, with 5,000 keys

QUORATE and QUORATE_LOAD name programs that are built already. Run nothing else on the machine meanwhile.
"""

import argparse
import concurrent.futures
import shutil
import socket
import statistics
import time

from comparison import machine, report, works
from comparison.machine import Trouble
from comparison.systems import Quorate, Redis

PATIENCE_SECONDS = 60
IDLE_SECONDS = 0.3
# The other client goes on for this long after the reply, because followers may finish later.
AFTER_SECONDS = 0.1
PROBE_INTERVAL_SECONDS = 0.001
OK = b"+OK\r\n"


def encode(*words):
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


PROBES = [(encode(b"SET", b"other", b"1"), OK), (encode(b"GET", b"other"), b"$1\r\n1\r\n")]


def writes(count):
    """Returns the title, request and reply of each write of a round."""
    keys = [b"key:%d" % number for number in range(count)]

    def mset(value):
        return encode(b"MSET", *(word for key in keys for word in (key, value)))

    delete = ("DEL", encode(b"DEL", *keys), b":%d\r\n" % count)
    transaction = encode(b"MULTI") + b"".join(encode(b"SET", key, b"value") for key in keys) + encode(b"EXEC")
    return [
        ("nothing", b"", b""),
        ("MSET, values of 5 bytes", mset(b"value"), OK),
        delete,
        ("EXEC of SETs, values of 5 bytes", transaction, OK + b"+QUEUED\r\n" * count + b"*%d\r\n" % count + OK * count),
        ("MSET, values of 100 bytes", mset(b"value" * 20), OK),
        delete,
    ]


def call_ms(stream, request, expected):
    began = time.perf_counter()
    stream.write(request)
    stream.flush()
    if (reply := stream.read(len(expected))) != expected:
        raise Trouble(f"a command failed: {reply[:80] or 'the connection was closed'}")
    return (time.perf_counter() - began) * 1000


def measure(system, round_writes, rounds):
    """Returns for each title the duration and the other client's latencies, of each run."""
    address = ("127.0.0.1", system.ports[system.place(system.leader)])
    writer, other = (socket.create_connection(address, PATIENCE_SECONDS).makefile("rwb") for _ in range(2))

    def write(request, reply):
        took_ms = call_ms(writer, request, reply)
        time.sleep(AFTER_SECONDS if request else IDLE_SECONDS)
        return took_ms

    runs = {}
    with writer, other, concurrent.futures.ThreadPoolExecutor() as pool:
        for title, request, reply in round_writes * rounds:
            took, latencies = pool.submit(write, request, reply), []
            while not latencies or not took.done():
                latencies += [call_ms(other, *probe) for probe in PROBES]
                time.sleep(PROBE_INTERVAL_SECONDS)
            runs.setdefault(title, []).append((took.result(), latencies))
    return runs


def lines(folder, count, rounds):
    yield from report.paragraph(
        f"Three nodes each. One client writes {count:,} keys with one command. Another sends SET and GET to the same leader, with a pause of 1 ms "
        f"after each pair. Each of {rounds} rounds records its longest wait. The row for nothing shows the machine's own stalls. Times are in ms."
    )
    yield "| meanwhile | system | it takes | other client: p99 | longest wait, median round | worst round |"
    yield "|---|---|---:|---:|---:|---:|"
    for system_class in (Quorate, Redis):
        with works.started(system_class, folder) as system:
            for title, runs in measure(system, writes(count), rounds).items():
                durations, latencies = zip(*runs)
                longest, every = [max(run) for run in latencies], sorted(sum(latencies, []))
                figures = (statistics.median(durations), every[len(every) * 99 // 100], statistics.median(longest), max(longest))
                yield f"| {title} | {system.label} | {' | '.join(f'{figure:.1f}' for figure in figures)} |"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    Quorate.program, _ = machine.build(False)
    folder = machine.work_folder(options.dir)
    count, rounds = (5_000, 1) if options.smoke else (100_000, 21)
    try:
        print(*report.origin(machine.describe(folder, ["quorate", "redis"], Quorate.program), "bench/run bulk"), sep="\n")
        for line in lines(folder, count, rounds):
            print(line, flush=True)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
