"""Compares the first of several builds of Quorate with the others, in shuffled rounds. It writes no page.

  bench/run pairs pgo=target/pgo/quorate plain=target/dist/quorate
  bench/run pairs new=PROGRAM old=PROGRAM --only cpu --rows bitop pfcount --rounds 15

The parts are:

  writes   Three nodes get SETs, as in `bench/run`.
  zones    The same in the three zones of `bench/run zones`.
  cpu      One node gets the workloads of `bench/run cpu`, beside Redis.
  tail     One node gets the steady load of `bench/run tail`, beside Redis with `appendfsync always`.

A ratio is the median of the rounds' own ratios, so a slow minute of the machine cancels out. Give one program under two names to see
the noise. QUORATE_LOAD and QUORATE_BED name a load generator and a test bed that are built already.
"""

import argparse
import contextlib
import functools
import random
import shutil
import signal
import statistics
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from benchmarks import tail, zones
from comparison import clusters, cpu, machine, report, steal, tails, works
from comparison.commands import WORKLOADS
from comparison.ratios import figure, with_spread
from comparison.systems import Quorate, Redis, System
from nodes import Failure

# The values of one row, by system and round.
Row = dict[str, list[float]]
ROUNDS = {"writes": 9, "zones": 5, "cpu": cpu.ROUNDS, "tail": 7}
WRITES = ("set-1", "set-50", "set-50-p16")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("builds", nargs="+", metavar="NAME=PROGRAM")
    parser.add_argument("--only", nargs="+", choices=ROUNDS, default=list(ROUNDS), metavar="PART", help="measure only these parts")
    parser.add_argument("--rows", nargs="+", metavar="WORKLOAD", help=f"some of {' '.join(WRITES)}, or of the workloads of `cpu`")
    parser.add_argument("--rounds", type=int, help="default: " + ", ".join(f"{count} for {part}" for part, count in ROUNDS.items()))
    parser.add_argument("--seconds", type=float, default=1, help="the length of a turn; cpu takes a fifth, and tail twice (default: 1)")
    parser.add_argument("--smoke", action="store_true", help="test this script with one short round")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    if parser.parse_args().smoke:
        parser.set_defaults(rounds=1, seconds=0.2, rows=["set-50", "xrange"])
    options = parser.parse_args()
    options.kinds = []
    for name, _, program in (build.partition("=") for build in options.builds):
        if not (found := shutil.which(program)):
            parser.error(f"{name}={program} is not a name with a program")
        if name in (Redis.name, *(kind.name for kind in options.kinds)) or not name or "/" in name:
            parser.error(f"each build needs its own name, without a slash: {name}")
        options.kinds.append(type(name, (Quorate,), {"name": name, "label": name, "program": Path(found).resolve()}))
    if unknown := set(options.rows or ()) - {*WRITES, *cpu.TITLES}:
        parser.error(f"unknown workload: {', '.join(sorted(unknown))}")
    if (options.rounds is not None and options.rounds < 1) or options.seconds < 0.1:
        parser.error("--rounds must be at least 1, and --seconds at least 0.1")
    return options


class Run:
    """Each part returns the lines of its table."""

    def __init__(self, options: argparse.Namespace, generator: Path, folder: str) -> None:
        self.options, self.generator, self.folder = options, generator, folder
        self.kinds: list[type[System]] = options.kinds
        self.with_redis: list[type[System]] = [*self.kinds, Redis]

    def writes(self, rounds: int, in_zones: bool) -> list[str]:
        keys = 2_000 if self.options.smoke else zones.KEYS if in_zones else works.KEYS
        plan = clusters.Plan([], self.generator, self.folder, rounds, self.options.seconds, keys)
        rows: dict[str, Row] = {}
        with contextlib.ExitStack() as stack:
            systems: dict[str, System] = {}
            for kind in self.kinds:
                if in_zones:
                    systems[kind.name] = zones.start(stack, kind, self.folder, self.generator, keys)
                else:
                    systems[kind.name] = stack.enter_context(works.started(kind, self.folder))
                    works.fill(systems[kind.name], self.generator, keys)
            for work in (works.BY_NAME[name] for name in WRITES if self.is_chosen(name)):
                measures = {name: functools.partial(clusters.turn, plan, system, work) for name, system in systems.items()}
                turns = shuffled_rounds(work.name, measures, rounds)
                if faulty := [name for name, own in turns.items() if any(it["faults"] or it["leader_changed"] for it in own)]:
                    machine.say(f"{work.name}: a turn of {', '.join(faulty)} had a failed command or a change of the leader")
                rows[f"{work.title}: commands a second"] = {name: clusters.values(own, "throughput") for name, own in turns.items()}
                rows[f"{work.title}: processor µs"] = {name: clusters.values(own, "cpu_us") for name, own in turns.items()}
        return table("three zones" if in_zones else "three nodes", rows)

    def cpu(self, rounds: int) -> list[str]:
        rows: dict[str, Row] = {}
        kinds, failed = self.with_redis, []
        for workload in (workload for workload in WORKLOADS if self.is_chosen(workload.name)):
            try:
                times = cpu.measure(workload, random.sample(kinds, len(kinds)), self.generator, rounds, self.options.seconds / 5,
                                    self.folder if self.options.smoke else None)
                rows[workload.name] = {kind.name: times[kind.name] for kind in kinds if kind.name in times}
            except Failure as failure:
                failed.append(f"{workload.name} is missing: {failure}")
        return [*table("processor µs", rows), "", *means(rows), *failed]

    def tail(self, rounds: int) -> list[str]:
        keys = tail.SMOKE["keys"] if self.options.smoke else tail.DEFAULTS["keys"]
        options = argparse.Namespace(keys=keys, seconds=2 * self.options.seconds, generator=self.generator)
        limits = steal.Limits(percent_max=tail.STOLEN_PERCENT)

        def turn(server: tail.Server, _seed: int) -> tails.Turn:
            with awake(server.system):
                # A node holds its writes for a moment after a freeze. This one ends with that moment.
                server.client.call("DEL", "thawed")
                return steal.attempts(lambda: server.steady(server.system.name), lambda it: it["stolen_percent"], limits)[0]

        with contextlib.ExitStack() as stack:
            measures = {}
            for kind in self.with_redis:
                server = tail.Server(stack.enter_context(works.started(kind, self.folder, nodes=1)), options)
                stack.callback(server.client.close)
                with awake(server.system):
                    server.fill()
                measures[kind.name] = functools.partial(turn, server)
            turns = shuffled_rounds("steady", measures, rounds)
        return table("p99, ms", {command: {name: tails.p99s(own, command) for name, own in turns.items()} for command in ("GET", "SET")})

    def is_chosen(self, workload: str) -> bool:
        return not self.options.rows or workload in self.options.rows


@contextlib.contextmanager
def awake(system: System) -> Iterator[None]:
    """Lets a lone server run during the block, and stops it afterwards. Its timers would otherwise show in the others' tails."""
    (process,) = system.processes
    process.send_signal(signal.SIGCONT)
    yield
    process.send_signal(signal.SIGSTOP)


def shuffled_rounds[Result](title: str, measures: Mapping[str, Callable[[int], Result]], rounds: int) -> dict[str, list[Result]]:
    """Calls each measure once in each round, with the round's seed."""
    results: dict[str, list[Result]] = {name: [] for name in measures}
    for number in range(rounds):
        machine.say(f"{title}: round {number + 1} of {rounds}")
        for name in random.sample(list(measures), len(measures)):
            results[name].append(measures[name](number + 2))
    return results


def ratios(row: Row, other: str) -> list[float]:
    """Returns the first build's value divided by the other's, for each round."""
    return [ours / theirs for ours, theirs in zip(next(iter(row.values())), row[other], strict=True)]


def names_of(rows: Mapping[str, Row]) -> list[str]:
    return list(dict.fromkeys(name for row in rows.values() for name in row))


def table(title: str, rows: Mapping[str, Row]) -> list[str]:
    names = names_of(rows)
    cells = [
        [name, *(figure(statistics.median(row[it])) if it in row else "" for it in names),
         *(with_spread(ratios(row, it)) if it in row else "" for it in names[1:])]
        for name, row in rows.items()
    ]  # fmt: skip
    return report.table([title, *names, *(f"{names[0]} ÷ {other}" for other in names[1:])], cells)


def means(rows: Mapping[str, Row]) -> Iterator[str]:
    """Yields a sentence for each other system, with the mean ratio and the worst rows."""
    for other in names_of(rows)[1:]:
        medians = {name: statistics.median(ratios(row, other)) for name, row in rows.items() if other in row}
        worst = ", ".join(f"{name} {figure(medians[name])}" for name in sorted(medians, key=medians.__getitem__, reverse=True)[:5])
        yield f"Beside {other}, the geometric mean is {figure(statistics.geometric_mean(medians.values()))}. The worst rows are {worst}."


def main() -> None:
    options = arguments()
    generator, folder = machine.build_generator(with_etcd=False), machine.work_folder(options.dir)
    run = Run(options, generator, folder)
    parts: dict[str, Callable[[int], list[str]]] = {
        "writes": functools.partial(run.writes, in_zones=False), "zones": functools.partial(run.writes, in_zones=True),
        "cpu": run.cpu, "tail": run.tail,
    }  # fmt: skip
    try:
        for kind in options.kinds:
            print(f"{kind.name}: {machine.output(str(kind.program), '--version')}")
        for name in options.only:
            began, tally = time.monotonic(), steal.begin_part()
            print("", *parts[name](options.rounds or ROUNDS[name]), sep="\n")
            print(f"\nThe part `{name}` took {time.monotonic() - began:.0f} s.{report.disturbance({'turns': tally})}", flush=True)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
