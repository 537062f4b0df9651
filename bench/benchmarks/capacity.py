"""Measures the capacity that shards add: the rate of saturated shards, divided by that of one saturated node.

  bench/run capacity                             about six minutes
  bench/run capacity --publish                   also rewrites its figures in docs/reference/benchmarks.md
  bench/run capacity plain web --shards 8        prints only these rows
  bench/run capacity plain --against PROGRAM     measures a second Quorate too, in alternating turns
  bench/run capacity --smoke                     seconds

Each shard has one node. A cgroup gives each node the same small share of one core, as if it had a slow machine of its own, and each
node has its own clients on a second core. An unsharded node runs beside the shards with the same share, so both bear the same noise.
Timers keep their pace, so they weigh more than on a fast machine. Take the largest --share at which all nodes are saturated.

It fails if a row was not saturated, or if the control, Valkey Cluster, did not gain about one node's rate with each shard.
It needs root, two cores, `cc`, and the cpu controller of cgroups version 1 or 2. QUORATE names a program that is built already.
"""

import argparse
import contextlib
import dataclasses
import os
import statistics
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from comparison import machine, pages, quotas, replay, report
from comparison.ratios import printed, rate, ratio, rotated, with_range
from comparison.saturated import INTERVALS, SET, Interval, Nodes, QuorateNodes, Rig, ValkeyNodes, Work
from nodes import Failure

SHARD_COUNTS, SHARE, SECONDS = [2, 8], 0.09, 12
KEYS, OPERATIONS = 100_000, 80_000
# The first loans must have begun to return.
WARM_UP_SECONDS = 2.5
# A row counts if the unsharded node and the busiest shard use this part of their quotas.
BUSY_MIN = 0.9
# The control's gain for each shard may differ from 1 by this much.
CONTROL_MARGIN = 0.15
# The data lies in memory, because the nodes would share one disk.
MEMORY_FOLDER = "/dev/shm"

PLAIN = (("GET key:#", 80), (SET, 20))
# All keys are drawn separately, so most operations on several keys span shards.
WEB = (("GET key:#", 63), (SET, 15), ("MGET" + " key:#" * 10, 10), (f"MULTI;{SET};{SET};{SET};EXEC", 10), ("DEL" + " key:#" * 5, 2))
FAN_OUT = (("ZADD feed:# # post", 1),)
CONTROL = "valkey"
# The rows that add keys come last.
ROWS = {
    CONTROL: Work("Valkey Cluster", PLAIN, is_direct=True),
    "direct": Work("cluster clients", PLAIN, is_direct=True),
    "plain": Work("plain clients", PLAIN),
    "few": Work("plain clients, few connections", PLAIN, connections=16),
    "pipelined": Work("plain clients, pipelines of 16", PLAIN, connections=32, depth=16),
    "split": Work("web mix, `split-commands yes`", WEB, split_commands="yes"),
    "web": Work("web mix", WEB),
    "zadd-slots": Work("pipelines of 100 `ZADD`, `pipeline-order slots`", FAN_OUT, connections=5, depth=100, pipeline_order="slots"),
    "zadd": Work("pipelines of 100 `ZADD`", FAN_OUT, connections=5, depth=100),
}


@dataclasses.dataclass(frozen=True)
class Result:
    """One program's intervals in one row, with one number of shards."""

    intervals: list[Interval]

    def rates(self) -> list[str]:
        """Returns the cells of the unsharded node and of the shards."""
        return [with_range(rates, rate) for rates in zip(*((it.unsharded_rate, it.sharded_rate) for it in self.intervals), strict=True)]

    def busy(self) -> list[float]:
        return [statistics.mean(own) for own in zip(*(it.busy for it in self.intervals), strict=True)]

    def is_saturated(self) -> bool:
        unsharded, *shards = self.busy()
        return min(unsharded, max(shards)) >= BUSY_MIN

    def gain(self) -> str:
        """Returns an empty text unless the nodes were saturated."""
        unsharded, sharded = self.rates()
        return quotient(sharded, unsharded) if self.is_saturated() else ""

    def cells(self) -> list[str]:
        unsharded, *shards = (round(100 * it) for it in self.busy())
        return [*self.rates(), self.gain(), f"{unsharded} / {min(shards)}–{max(shards)}"]


# The result of each program, for each row and number of shards.
Results = dict[str, dict[int, list[Result]]]


def quotient(dividend: str, divisor: str) -> str:
    return ratio(dividend, divisor) if dividend and divisor and printed(divisor) else ""


def fault(name: str, count: int, result: Result) -> str:
    """Returns the reason why a result does not count, or an empty text."""
    if not result.gain():
        return f"{name} did not saturate {count} shards"
    if name == CONTROL and abs(printed(result.gain()) / count - 1) > CONTROL_MARGIN:
        return f"the control gained {result.gain()} with {count} shards"
    return ""


def measure(name: str, count: int, programs: Sequence[Nodes], options: argparse.Namespace) -> list[Result]:
    """Lets the programs take turns. It repeats a turn once if that does not count."""
    results = [Result([]) for _ in programs]
    for number in range(options.rounds):
        for nodes, result in rotated(list(zip(programs, results, strict=True)), number):
            turn = nodes.measure(ROWS[name])
            if not options.smoke and (reason := fault(name, count, Result(turn))):
                machine.say(f"{reason}, so the turn is repeated")
                turn = nodes.measure(ROWS[name])
            result.intervals.extend(turn)
    for result in results:
        machine.say(" | ".join([name, str(count), *result.cells()]))
    return results


def measure_all(rig: Rig, programs: Sequence[Path], options: argparse.Namespace) -> Results:
    results: Results = {name: {} for name in options.rows}
    for count in options.shards if CONTROL in results else []:
        with contextlib.ExitStack() as stack:
            results[CONTROL][count] = measure(CONTROL, count, [ValkeyNodes(rig, stack, count)], options)
        if options.publish and (reason := fault(CONTROL, count, results[CONTROL][count][0])):
            raise Failure(f"{reason}, so nothing is published; stop other work on this machine, or lower --share")
    names = [name for name in results if name != CONTROL]
    for count in options.shards if names else []:
        with contextlib.ExitStack() as stack:
            nodes = [QuorateNodes(rig, stack, program, count) for program in programs]
            for name in names:
                results[name][count] = measure(name, count, nodes, options)
    return results


def lines_of(results: Results) -> Iterator[tuple[list[str], list[Result]]]:
    """Yields the first cells of each line of a table, and the line's results."""
    for name, row in results.items():
        for place, (count, own) in enumerate(row.items()):
            yield ["" if place else ROWS[name].title, str(count)], own


def table(results: Results, program: int) -> list[str]:
    head = ["operations a second", "shards", "connections for each node", "unsharded node", "all shards", "all ÷ unsharded", "busy, %"]
    connections = [str(ROWS[name].connections) for name, row in results.items() for _ in row]
    lines = zip(lines_of(results), connections, strict=True)
    return report.table(head, [[*cells, count, *own[program].cells()] for (cells, own), count in lines if own[program:]])


def comparison(results: Results) -> list[str]:
    lines = [
        [*cells, *map(quotient, *([*it.rates(), it.gain()] for it in own), strict=True)] for cells, own in lines_of(results) if own[1:]
    ]
    return report.table(["the first program, divided by the second", "shards", "unsharded node", "all shards", "gain"], lines)


def method(rig: Rig, rounds: int) -> str:
    return (
        f"Each node had {100 * rig.share:g} % of a core. Its clients replayed operations on {rig.key_count:,} keys with values of "
        f"128 bytes. A rate is the median of {rounds * INTERVALS} intervals of {rig.seconds / INTERVALS:.3g} s."
    )


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"some of {' '.join(ROWS)} (default: all)")
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--publish", action="store_true", help="replace these figures in the manual")
    parser.add_argument("--against", type=Path, metavar="PROGRAM", help="a second Quorate")
    parser.add_argument("--shards", type=int, nargs="+", default=SHARD_COUNTS, metavar="N", help="default: 2 8")
    parser.add_argument("--share", type=float, default=SHARE, help="each node's share of a core (default: %(default)s)")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="the measured time of a turn (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=1, help="each program's turns in a row of the table (default: %(default)s)")
    options = parser.parse_args()
    if unknown := set(options.rows) - ROWS.keys():
        parser.error(f"unknown row: {', '.join(sorted(unknown))}")
    if options.rounds < 1 or options.seconds <= 0 or min(options.shards) < 2:
        parser.error("--rounds and --seconds must be positive, and --shards must be at least 2")
    if options.publish and (options.rows or options.smoke or options.against or options.shards != SHARD_COUNTS):
        parser.error("--publish needs all rows, and none of --smoke, --against and --shards")
    if options.smoke:
        options.seconds, options.shards = 0.6, options.shards[:1]
    if not 0.001 <= options.share <= 1 / (max(options.shards) + 1):
        parser.error(f"--share must be at least 0.001, and {max(options.shards) + 1} such shares must fit one core")
    if options.against and not (options.against.is_file() and os.access(options.against, os.X_OK)):
        parser.error(f"{options.against} is no program")
    options.rows = [name for name in ROWS if name in options.rows or not options.rows]
    return options


def main() -> None:
    options = arguments()
    cores, cgroup = sorted(os.sched_getaffinity(0)), quotas.nearest()
    if len(cores) < 2:
        raise Failure("needs two cores: one for the nodes, and one for their clients")
    # A lack of rights must show before the build.
    with cgroup.child() as probe, probe.limited(options.share):
        pass
    programs = [machine.build_quorate(), *([options.against.resolve()] if options.against else [])]
    sizes = (2_000, 2_000, 0.3) if options.smoke else (KEYS, OPERATIONS, WARM_UP_SECONDS)
    # A container may mount the folder in memory with `noexec`, so the clients lie elsewhere.
    with tempfile.TemporaryDirectory(prefix="quorate-bench-", dir=MEMORY_FOLDER) as folder, tempfile.TemporaryDirectory() as tools:
        rig = Rig(Path(folder), cgroup, Path(tools) / "replay", cores[0], cores[-1], options.share, *sizes, options.seconds)
        replay.build(rig.client)
        described = machine.describe(folder, options.rows, programs[0])
        results = measure_all(rig, programs, options)
    gains = {name: [own[0].gain() for own in row.values()] for name, row in results.items()}
    part = pages.Part(machine=described, method=method(rig, options.rounds), figures=gains)
    pages.finish("capacity", part, table(results, 0), options.publish)
    if options.against:
        print("", f"The second program, {programs[1]}:", "", *table(results, 1), "", *comparison(results), sep="\n")
    faults = [fault(name, count, it) for name, row in results.items() for count, own in row.items() for it in own]
    if not options.smoke and any(faults):
        raise Failure(f"{', '.join(filter(None, faults))}; stop other work on this machine, or lower --share")
