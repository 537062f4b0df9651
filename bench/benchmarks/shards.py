"""Measures how shards divide a node's work, and how long clients pause while slots move.

  bench/run shards            1, 2, 4 and 8 shards: ten minutes; needs 10 GiB of memory and 20 GiB of disk
  bench/run shards --keys N   another number of keys; more keys shrink the share of a node's fixed memory
  bench/run shards --move     only prints the pauses while a second shard joins
  bench/run shards --smoke    seconds

The first two rewrite the figures of docs/reference/benchmarks.md, and their plot.
QUORATE and QUORATE_LOAD name programs that are built already.
"""

import argparse
import dataclasses
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from comparison import machine, pages, plots, report, steal
from comparison.ratios import TRIALS, figure, printed, with_range
from comparison.sharded import CONNECTIONS, PIPELINE, VALUE_BYTES, Cluster, Shard, started
from comparison.systems import Quorate
from nodes import request

PLOT = machine.ROOT / "docs/reference/bench/shards.svg"
KEYS = 1_000_000
RESOURCES = {"processor time": "#0072b2", "bytes written to disk": "#e69f00", "memory": "#009e73"}
# The use of each resource by the node that uses most of it, in seconds or bytes, for each number of shards and each trial.
Uses = dict[int, list[tuple[float, ...]]]


@dataclasses.dataclass(frozen=True)
class Extent:
    keys: int
    shard_counts: tuple[int, ...]
    # The keys before the move, and the length of one run of the load generator during it.
    move_keys: int
    turn_seconds: float


def written_bytes(pid: int) -> int:
    """Returns the bytes that a node has written to files. Its main thread is the reactor, which writes to sockets."""

    def of(task: Path) -> int:
        return int((task / "io").read_text().partition("wchar:")[2].split()[0])

    process = Path(f"/proc/{pid}")
    return of(process) - of(process / "task" / str(pid))


def measure_use(cluster: Cluster, keys: int) -> tuple[float, ...]:
    cluster.add(len(cluster.shards))
    for shard in cluster.shards:
        shard.wait_until_quiet()
    before = {pid: (machine.cpu_seconds(pid), written_bytes(pid)) for pid in cluster.pids()}
    cluster.load(keys, "--fill")
    cluster.wait_until_idle()
    nodes = [
        (machine.cpu_seconds(pid) - seconds, written_bytes(pid) - written, machine.allocated_bytes(pid))
        for pid, (seconds, written) in before.items()
    ]
    return tuple(max(column) for column in zip(*nodes, strict=True))


def measure_move(cluster: Cluster, extent: Extent) -> list[str]:
    """Adds the second shard under full load. Returns the paragraph about it."""
    source, target = cluster.shards
    keys, timed = extent.move_keys, ("--warm-up", 0, "--duration", extent.turn_seconds)
    cluster.load(keys, "--fill")
    cluster.wait_until_idle()
    calm = [cluster.load(keys, *timed, "--seed", seed) for seed in range(3)]
    turns: list[dict[str, Any]] = []
    has_ended = threading.Event()

    def keep_loading() -> None:
        while not turns or not has_ended.is_set():
            turns.append(cluster.load(keys, *timed, "--seed", 3 + len(turns)))

    with ThreadPoolExecutor(1) as pool:
        loading, began = pool.submit(keep_loading), time.monotonic()
        try:
            cluster.add(2)
        finally:
            has_ended.set()
        seconds = time.monotonic() - began
        loading.result()
    moved = int(request(target.direct_ports[0], "DBSIZE")[1:])

    def longest(outcomes: list[dict[str, Any]], shard: Shard) -> str:
        latencies = (us for it in outcomes for address, us in it["longest_us"].items() if shard.serves(address))
        return report.milliseconds(max(latencies, default=0))

    def rate(outcomes: list[dict[str, Any]]) -> str:
        return report.number(round(sum(it["throughput"] for it in outcomes) / len(outcomes), -3))

    return report.paragraph(
        f"A second shard joined one with {keys:,} keys, while the same connections overwrote random keys as fast as they could. "
        f"It took {moved:,} keys in {figure(seconds)} s, at {rate(turns)} writes a second; before, there were {rate(calm)}. "
        f"The slowest write took {longest(turns, target)} ms in the slots that moved, and {longest(turns, source)} ms in the others. "
        f"Before the move, it took {longest(calm, source)} ms."
    )


def amounts(uses: Uses, count: int) -> list[str]:
    seconds, *sizes = zip(*uses[count], strict=True)
    return [f"{with_range(seconds)} s", *(f"{with_range(own, report.mebibytes)} MiB" for own in sizes)]


def shares(uses: Uses, count: int) -> list[float]:
    return [printed(own) / printed(whole) for own, whole in zip(amounts(uses, count), amounts(uses, 1), strict=True)]


def table(uses: Uses) -> list[str]:
    def row(count: int) -> list[str]:
        if count == 1:
            return ["1", *amounts(uses, 1)]
        cells = [f"{amount} ({share:.1%})" for amount, share in zip(amounts(uses, count), shares(uses, count), strict=True)]
        return [cell.replace("%", " %") for cell in [str(count), *cells]]

    return report.table(["shards", *RESOURCES], [row(count) for count in uses])


def plot(uses: Uses) -> str:
    """Draws a group of bars for each number of shards."""
    shapes, y = [], plots.TOP
    for count in uses:
        height = 16 * len(RESOURCES)
        shapes.append(plots.text(plots.LEFT - 10, y + height / 2 + 4, f"{count} shard{'s' * (count > 1)}", "end"))
        for colour, share in zip(RESOURCES.values(), shares(uses, count), strict=True):
            shapes.append(plots.box(plots.LEFT, y, share * plots.AREA, 14, colour))
            shapes.append(plots.text(plots.LEFT + share * plots.AREA + 8, y + 11, f"{share * 100:.1f} %"))
            y += 16
        y += 16
    return plots.picture("The busiest node under the same load, as a share of one shard's", RESOURCES, y, shapes)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--move", action="store_true")
    parser.add_argument("--keys", type=int, default=KEYS)
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    extent = Extent(5_000, (1, 2), 5_000, 0.2) if options.smoke else Extent(options.keys, (1, 2, 4, 8), max(options.keys // 2, 1), 2)
    Quorate.program, generator = machine.build(False)
    folder = machine.work_folder(options.dir)
    uses: Uses = {}
    trials = 1 if options.smoke else TRIALS

    def trial(count: int) -> tuple[float, ...]:
        machine.say(f"shards: {count}")
        with started(count, folder, generator) as cluster:
            return measure_use(cluster, extent.keys)

    try:
        if options.move or options.smoke:
            with started(2, folder, generator) as cluster:
                print(*measure_move(cluster, extent), sep="\n")
        if options.move:
            return
        described = machine.describe(folder, [], Quorate.program)
        for count in extent.shard_counts * trials:
            uses.setdefault(count, []).append(steal.turn(trial, count))
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    method = (
        f"Each shard had three nodes. In {trials} trials, {CONNECTIONS} connections to each shard wrote {extent.keys:,} keys with values "
        f"of {VALUE_BYTES} bytes, in pipelines of {PIPELINE}. A figure is that of the busiest node, with its anonymous memory at the end."
    )
    picture = plot(uses)
    pages.finish("shards", pages.Part(machine=described, method=method, figures=uses), table(uses), not options.smoke)
    if not options.smoke:
        PLOT.write_text(picture)
