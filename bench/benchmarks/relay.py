"""Measures the relay's cost, and how two shards share heavy scripts. Each shard has one node.

  bench/run relay           about three minutes; rewrites its figures in docs/reference/benchmarks.md
  bench/run relay --smoke   seconds

QUORATE and QUORATE_LOAD name programs that are built already.
"""

import argparse
import shutil
from concurrent.futures import ThreadPoolExecutor

from comparison import machine, pages, report, works
from comparison.ratios import paired
from comparison.sharded import CONNECTIONS, PAGE, PIPELINE, VALUE_BYTES, Cluster, started
from comparison.systems import Quorate
from nodes import request

ROUNDS, TURN_SECONDS, KEYS = 15, 1.5, 100_000
SCRIPT = "local sum = 0 for i = 1, 100000 do sum = sum + i % 7 end return redis.call('SET', KEYS[1], sum)"
# Their slots are in different halves.
SCRIPT_KEYS = ("a", "b")


def throughput(cluster: Cluster, port: int, seconds: float, *flags: object) -> float:
    timed = ("--warm-up", seconds / 5, "--duration", seconds, "--patience", 60)
    return float(works.generate(cluster.generator, "--target", f"127.0.0.1:{port}", *timed, *flags)["throughput"])


def measure_relay(cluster: Cluster, read_share: int, rounds: int, seconds: float) -> list[str]:
    """Compares a plain client of the first shard's node with a cluster client. Both have equally many requests in flight."""
    port = cluster.shards[0].ports[0]
    flags = ("--keys", KEYS, "--value-bytes", VALUE_BYTES, "--pipeline", PIPELINE, "--read-share", read_share)
    return paired(
        lambda: throughput(cluster, port, seconds, *flags, "--connections", CONNECTIONS * len(cluster.shards)),
        lambda: throughput(cluster, port, seconds, *flags, "--connections", CONNECTIONS, "--cluster"),
        rounds,
    )


def script_rate(cluster: Cluster, seconds: float) -> float:
    """Runs one generator for each key, at the direct port of the key's shard."""

    def rate_at(key: str) -> float:
        # The direct port serves no keys before the second shard has joined.
        ports = [shard.direct_ports[0] for shard in cluster.shards] if len(cluster.shards) > 1 else cluster.shards[0].ports
        port = next(port for port in ports if not request(port, "EXISTS", key).startswith("-MOVED"))
        command = f"EVALSHA {request(port, 'SCRIPT', 'LOAD', SCRIPT)} 1 {key}"
        return throughput(cluster, port, seconds, "--command", command, "--connections", CONNECTIONS, "--pipeline", 4)

    with ThreadPoolExecutor() as pool:
        return sum(pool.map(rate_at, SCRIPT_KEYS))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    rounds, seconds = (1, 0.3) if options.smoke else (ROUNDS, TURN_SECONDS)
    Quorate.program, generator = machine.build(False)
    folder = machine.work_folder(options.dir)
    try:
        origin = report.origin(machine.describe(folder, [], Quorate.program), "bench/run relay")
        with started(1, folder, generator, nodes=1) as one, started(2, folder, generator, nodes=1) as two:
            two.add(2)
            scripts = paired(lambda: script_rate(two, seconds), lambda: script_rate(one, seconds), rounds)
            writes, reads = (measure_relay(two, share, rounds, seconds) for share in (0, 1))
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    method = (
        f"Two shards had one node each. Pipelines had {PIPELINE} commands with values of {VALUE_BYTES} bytes. "
        f"A script looped 100,000 times. A figure is the median of {rounds} rounds."
    )
    rows = [
        ["pipelined `SET`: the relay against a cluster client", *writes],
        ["pipelined `GET`: the relay against a cluster client", *reads],
        ["heavy scripts: two shards against one", *scripts],
    ]
    head = ["commands a second", "first", "second", "first ÷ second"]
    part = [*report.paragraph(" ".join([*origin[:-1], method])), *report.table(head, rows)]
    print(*part, sep="\n")
    if not options.smoke:
        pages.replace_parts(PAGE, {"relay": part})
