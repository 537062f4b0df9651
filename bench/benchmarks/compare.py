"""Measures Quorate beside Redis, Valkey and etcd on this machine, in rounds.

A complete run has the parts clusters, memory, peaks, churn, threads, cpu and failover. It writes docs/reference/benchmarks.md, its plots
and the README's table, also if some rows have failed. A run of named workloads or systems only prints the comparison of three nodes.

  bench/run                    the complete run: about 20 minutes once all is built
  bench/run --build            only installs and builds the programs
  bench/run --resume           measures the rows that the last complete run lacks; give it the same flags
  bench/run --again cpu/set    measures a part or one of its rows again, and keeps the rest of the last complete run
  bench/run --resume --render  writes the docs from an interrupted run
  bench/run --quick            three rounds of the comparison of three nodes
  bench/run set-50 get-50      only these workloads
  bench/run set-50-p16 --systems quorate --against PROGRAM
                               compares two builds of Quorate
  bench/run --render           writes the docs again from the stored results
  bench/run --smoke            tests this script in seconds, with the installed systems; writes no docs

The other benchmarks are subcommands, each with its own --help: across, all, archive, capacity, cpu, failover, instructions, memory,
profile, search, shards, start, threads, vectors and zones.

Redis and Valkey come from testing/harness/install-references. etcd and protoc are installed from Debian if they are missing. QUORATE
and QUORATE_LOAD name programs that are built already; for etcd, the load generator needs its feature `etcd`. Run nothing else on the
machine meanwhile.
"""

import argparse
import contextlib
import json
import os
import shutil
import sys
import time
import traceback
import xml.dom.minidom
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, cast

from comparison import churn, clusters, cpu, failover, machine, memory, pages, reader, threads, works
from comparison.commands import WORKLOADS
from comparison.machine import ROOT, say
from comparison.pages import Form, Results
from comparison.systems import SYSTEMS, OtherBuild, Quorate
from nodes import Failure

USUAL_SYSTEMS = ["quorate", "redis", "valkey", "waitaof", "etcd"]
SINGLE_SYSTEMS = ["quorate", "redis", "valkey"]
# The last row shows the price of replication where a sync costs nothing.
PAGE_WORKS = ["set-1", "set-50", "set-50-p16", "get-50", "get-50-p16", "set-1-tmpfs", "set-50-tmpfs"]
SMOKE_WORKS, SMOKE_COMMANDS, SMOKE_KEYS = ["set-50", "get-follower"], ["xrange", "limiter", "json-get"], 1_000
PARTS = {
    "clusters": PAGE_WORKS,
    "memory": list(memory.ROWS),
    "peaks": [],
    "churn": list(churn.EVENTS),
    "threads": list(threads.TRANSPORTS),
    "cpu": [workload.name for workload in WORKLOADS],
    "failover": [],
}
TRIALS_PER_ROUND = 2
# A complete run saves its results here after each row.
PROGRESS = machine.TARGET / "bench-progress.json"


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("works", nargs="*", metavar="WORKLOAD", help=f"some of {' '.join(works.BY_NAME)}")
    for flag in ("--quick", "--resume", "--render", "--smoke"):
        parser.add_argument(flag, action="store_true")
    parser.add_argument("--again", action="append", default=[], metavar="PART[/ROW]", help="may be given several times")
    parser.add_argument("--build", action="store_true", help="only install and build")
    parser.add_argument("--rounds", type=int, default=pages.ROUNDS_MIN, help="turns of each system at each workload (default: 9)")
    parser.add_argument("--seconds", type=float, default=1.0, help="the measured time of a turn; one node gets a fifth (default: 1)")
    parser.add_argument("--systems", default=",".join(USUAL_SYSTEMS), help="some of %(default)s; Quorate always runs")
    parser.add_argument("--against", type=os.path.abspath, metavar="PROGRAM", help="another build of Quorate, as one more peer")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    if parser.parse_args().smoke:
        parser.set_defaults(rounds=1, seconds=0.2)
    if parser.parse_args().quick:
        parser.set_defaults(rounds=3, works=PAGE_WORKS)
    options = parser.parse_args()
    if options.against and not shutil.which(options.against):
        parser.error(f"--against: {options.against} is not a program")
    named = {"quorate", *options.systems.split(",")}
    if unknown := set(options.works) - set(works.BY_NAME) or named - set(USUAL_SYSTEMS):
        parser.error(f"unknown name: {', '.join(sorted(unknown))}")
    if options.rounds < 1 or options.seconds < 0.1:
        parser.error("--rounds must be at least 1, and --seconds at least 0.1")
    options.systems = [name for name in USUAL_SYSTEMS if name in named] + ["against"] * bool(options.against)
    options.is_complete = options.systems == USUAL_SYSTEMS and not options.works
    for name in options.again:
        part, _, row = name.partition("/")
        if part not in PARTS or row not in ["", *PARTS[part]]:
            parser.error(f"--again: {name} is unknown; give one of {' '.join(PARTS.get(part) or PARTS)}")
    options.resume = options.resume or bool(options.again)
    if (options.resume or options.smoke) and not options.is_complete:
        parser.error("--resume, --again and --smoke take no workloads, --systems or --against")
    return options


def prepare(options: argparse.Namespace) -> Path:
    """Installs and builds the programs, and returns the load generator. A smoke test leaves etcd out instead of installing it."""
    for_etcd = ["etcd"] if "QUORATE_LOAD" in os.environ else ["etcd", "protoc"]
    if options.smoke and not all(map(shutil.which, for_etcd)):
        options.systems.remove("etcd")
    if "etcd" in options.systems:
        machine.install(for_etcd)
    Quorate.program, generator = machine.build("etcd" in options.systems)
    OtherBuild.program = options.against
    return Path(generator)


def first_results(options: argparse.Namespace, folder: str) -> Results:
    """Returns empty results, or with --resume those of the last complete run."""
    form = Form(
        command=" ".join(["bench/run", *sys.argv[1:]]), rounds=options.rounds, seconds=options.seconds, cpu_seconds=options.seconds / 5,
        trials=1 if options.smoke else options.rounds * TRIALS_PER_ROUND, memory_keys=SMOKE_KEYS if options.smoke else memory.KEYS,
    )  # fmt: skip
    described = machine.describe(folder, options.systems, Quorate.program)
    if not options.resume:
        return Results(machine=described, form=form, clusters={}, cpu={}, memory={}, peaks={}, churn={}, threads={}, failover={})
    results = load(PROGRESS)
    form["command"] = results["form"]["command"]
    if results["form"] != form or results["machine"]["versions"] != described["versions"]:
        raise Failure(f"the last run was `{form['command']}` with {results['machine']['versions']}: use the same, or start a new run")
    for name in options.again:
        part, _, row = name.partition("/")
        rows = part_of(results, part)
        for forgotten in [row] if row else list(rows):
            rows.pop(forgotten, None)
    return results


def part_of(results: Results, part: str) -> dict[str, Any]:
    return cast(dict[str, dict[str, Any]], results)[part]


def load(path: Path) -> Results:
    if not path.exists():
        raise Failure(f"{path} does not exist: run bench/run first")
    results: Results = json.loads(path.read_text())
    return results


class Run:
    """The parts of a run. Each measures only the rows that the results still lack."""

    def __init__(self, options: argparse.Namespace, generator: Path, folder: str) -> None:
        self.options = options
        self.plan = clusters.Plan(
            options.systems, generator, folder, options.rounds, options.seconds, SMOKE_KEYS if options.smoke else works.KEYS
        )
        self.results = first_results(options, folder)
        self.failed: list[str] = []
        # A container's /dev/shm may be too small for the smoke test.
        self.single_folder = folder if options.smoke else None

    def complete(self) -> None:
        """Runs every part, also after one has failed."""
        parts: dict[str, Callable[[], list[str]]] = {
            "clusters": self.compare_clusters, "memory": self.compare_memory, "peaks": self.measure_peaks, "churn": self.compare_churn,
            "threads": self.compare_threads, "cpu": self.compare_processor_time, "failover": self.compare_failover,
        }  # fmt: skip
        self.save()
        for name, part in parts.items():
            began = time.monotonic()
            with self.attempt(name):
                print(*part(), "", sep="\n", flush=True)
            say(f"{name} took {time.monotonic() - began:.0f} s")

    @contextlib.contextmanager
    def attempt(self, name: str) -> Iterator[None]:
        """Notes a failure instead of raising it, and saves the results."""
        try:
            yield
        except Exception:
            traceback.print_exc()
            self.failed.append(name)
        self.save()

    def save(self) -> None:
        if not self.options.is_complete or self.options.smoke:
            return
        # A repeated row returns to its place.
        for part, names in PARTS.items():
            rows = part_of(self.results, part)
            rows.update({name: rows.pop(name) for name in names if name in rows})
        pages.save(PROGRESS, self.results)

    def compare_clusters(self) -> list[str]:
        names = self.options.works or (SMOKE_WORKS if self.options.smoke else PAGE_WORKS)
        done = self.results["clusters"]
        for work, turns in clusters.measure(self.plan, [work for work in works.ALL if work.name in names and work.name not in done]):
            done[work.name] = turns
            self.save()
        return [*clusters.lines(done), clusters.faults(done)]

    def compare_memory(self) -> list[str]:
        done, keys = self.results["memory"], self.results["form"]["memory_keys"]
        names = [name for name in memory.ROWS if name not in done]
        # `bench/run memory --smoke` covers the other rows.
        if names := names[:2] if self.options.smoke else names:
            done.update(memory.measure(names, SINGLE_SYSTEMS, self.plan.folder, keys))
        return memory.lines(done, keys)

    def measure_peaks(self) -> list[str]:
        keys = self.results["form"]["memory_keys"]
        self.results["peaks"] = self.results["peaks"] or memory.measure_peaks(self.plan.folder, keys)
        return memory.peak_lines(self.results["peaks"], keys)

    def compare_churn(self) -> list[str]:
        done, keys = self.results["churn"], self.results["form"]["memory_keys"]
        for event in ["deleted"] if self.options.smoke else churn.EVENTS:
            if event not in done:
                with self.attempt(f"churn/{event}"):
                    done[event] = churn.measure(event, SINGLE_SYSTEMS, self.plan.folder, keys)
        return churn.lines(done, keys)

    def compare_threads(self) -> list[str]:
        rounds, seconds = min(self.plan.rounds, threads.Plan.rounds), threads.Plan.seconds * self.plan.seconds
        plan = threads.Plan(SINGLE_SYSTEMS, rounds, seconds, keys=self.plan.keys, folder=self.single_folder)
        done = self.results["threads"]
        for transport in threads.TRANSPORTS:
            if transport not in done:
                with self.attempt(f"threads/{transport}"):
                    done[transport] = threads.measure(plan, transport)
        return threads.lines(done)

    def compare_processor_time(self) -> list[str]:
        kinds = [SYSTEMS[name] for name in SINGLE_SYSTEMS]
        done, rounds, seconds = self.results["cpu"], min(self.plan.rounds, cpu.ROUNDS), self.results["form"]["cpu_seconds"]
        for workload in WORKLOADS:
            if workload.name not in done and (workload.name in SMOKE_COMMANDS or not self.options.smoke):
                with self.attempt(f"cpu/{workload.name}"):
                    done[workload.name] = cpu.measure(workload, kinds, self.plan.generator, rounds, seconds, self.single_folder)
        return cpu.lines(done)

    def compare_failover(self) -> list[str]:
        if not self.results["failover"]:
            # `bench/run failover --smoke` covers etcd, whose elections take seconds.
            names = ["quorate"] if self.options.smoke else ["quorate", "etcd"]
            self.results["failover"] = failover.measure(names, self.plan.folder, self.results["form"]["trials"])
        return failover.lines(self.results["failover"])


def check_smoke(results: Results, copy: Path) -> None:
    """Writes the docs into a copy, and checks the results."""
    for page in pages.PAGES:
        (copy / page).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / page, copy / page)
    pages.save(copy / pages.RESULTS, results)
    pages.write(copy, load(copy / pages.RESULTS))
    for plot in copy.rglob("*.svg"):
        xml.dom.minidom.parse(str(plot))
    if wrong := [line for page in pages.PAGES for line in reader.mistakes((copy / page).read_text())]:
        raise Failure(f"a ratio does not follow from its figures: {wrong[0]}")
    if any(turn["faults"] for turns in results["clusters"].values() for own in turns.values() for turn in own):
        raise Failure(clusters.faults(results["clusters"]))


def publish(results: Results) -> None:
    results.setdefault("others", pages.stored().get("others", {}))
    pages.save(ROOT / pages.RESULTS, results)
    pages.write(ROOT, results)
    say(f"written: {pages.PAGE}, its plots and results, and {pages.README}")


def main() -> None:
    options = arguments()
    if options.render:
        publish(load(PROGRESS if options.resume else ROOT / pages.RESULTS))
        return
    generator = prepare(options)
    if options.build:
        return
    folder = machine.work_folder(options.dir)
    try:
        run = Run(options, generator, folder)
        if not options.is_complete:
            print(*run.compare_clusters(), sep="\n")
            return
        run.complete()
        if options.smoke:
            check_smoke(run.results, Path(folder) / "docs")
        else:
            publish(run.results)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    if run.failed:
        raise Failure(f"{', '.join(run.failed)} failed, see above" + "; --resume measures only the missing rows" * (not options.smoke))
