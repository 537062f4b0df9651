"""Measures Quorate beside Redis, Valkey and etcd on this machine, in paired rounds.

A complete run compares three nodes of each, then the processor time of one node, then failover. It writes docs/reference/benchmarks.md,
its plots and the README's table. A run of named workloads or systems only prints the comparison of three nodes.

  bench/run                    the complete run: about 15 minutes once all is built
  bench/run --resume           continues a complete run that failed or was interrupted; give it the same flags
  bench/run --quick            three rounds of the comparison of three nodes
  bench/run set-50 get-50      only these workloads
  bench/run set-50-p16 --systems quorate --against PROGRAM
                               compares two builds of Quorate
  bench/run --render           writes the docs again from the stored results
  bench/run --smoke            tests this script in seconds, with the installed systems; writes no docs

The other benchmarks are subcommands, each with its own --help: archive, cpu, failover, instructions, memory, profile, relay, shards
and start.

Redis and Valkey come from testing/harness/install-references. etcd and protoc are installed from Debian if they are missing. QUORATE
and QUORATE_LOAD name programs that are built already; for etcd, the load generator needs its feature `etcd`. Run nothing else on the
machine meanwhile.
"""

import argparse
import json
import os
import shutil
import sys
import traceback
import xml.dom.minidom
from pathlib import Path

from comparison import clusters, cpu, failover, machine, pages, works
from comparison.commands import WORKLOADS
from comparison.machine import ROOT, say
from comparison.pages import Form, Results
from comparison.systems import SYSTEMS, OtherBuild, Quorate
from nodes import Failure

USUAL_SYSTEMS = ["quorate", "redis", "valkey", "waitaof", "etcd"]
# The last row shows the price of replication where a sync costs nothing.
PAGE_WORKS = ["set-1", "set-50", "set-50-p16", "get-50", "get-50-p16", "set-1-tmpfs"]
SMOKE_WORKS, SMOKE_COMMANDS, SMOKE_KEYS = ["set-50", "get-follower"], ["xrange", "limiter", "json-get"], 1_000
TRIALS_PER_ROUND = 3
# A complete run saves its results here after each workload.
PROGRESS = machine.TARGET / "bench-progress.json"


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("works", nargs="*", metavar="WORKLOAD", help=f"some of {' '.join(works.BY_NAME)}")
    for flag in ("--quick", "--resume", "--render", "--smoke"):
        parser.add_argument(flag, action="store_true")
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
    if (options.resume or options.smoke) and not options.is_complete:
        parser.error("--resume and --smoke take no workloads, --systems or --against")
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
    """Returns empty results, or with --resume those of the unfinished run."""
    command = " ".join(["bench/run", *(word for word in sys.argv[1:] if word != "--resume")])
    trials = 1 if options.smoke else options.rounds * TRIALS_PER_ROUND
    form = Form(command=command, rounds=options.rounds, seconds=options.seconds, cpu_seconds=options.seconds / 5, trials=trials)
    described = machine.describe(folder, options.systems, Quorate.program)
    if not options.resume:
        return Results(machine=described, form=form, clusters={}, cpu={}, failover={})
    results = load(PROGRESS)
    if results["form"] != form or results["machine"]["versions"] != described["versions"]:
        raise Failure(f"the unfinished run was `{results['form']['command']}` with {results['machine']['versions']}")
    return results


def load(path: Path) -> Results:
    if not path.exists():
        raise Failure(f"{path} does not exist: run bench/run first")
    results: Results = json.loads(path.read_text())
    return results


class Run:
    """The three stages of a run. Each measures only what the results still lack."""

    def __init__(self, options: argparse.Namespace, generator: Path, folder: str) -> None:
        self.options = options
        self.plan = clusters.Plan(
            options.systems, generator, folder, options.rounds, options.seconds, SMOKE_KEYS if options.smoke else works.KEYS
        )
        self.results = first_results(options, folder)

    def save(self) -> None:
        if self.options.is_complete and not self.options.smoke:
            pages.save(PROGRESS, self.results)

    def compare_clusters(self) -> None:
        names = self.options.works or (SMOKE_WORKS if self.options.smoke else PAGE_WORKS)
        done = self.results["clusters"]
        for work, turns in clusters.measure(self.plan, [work for work in works.ALL if work.name in names and work.name not in done]):
            done[work.name] = turns
            self.save()
        print(*clusters.lines(done), clusters.faults(done), sep="\n", flush=True)

    def compare_processor_time(self) -> None:
        kinds = [SYSTEMS[name] for name in ("quorate", "redis", "valkey")]
        done, seconds = self.results["cpu"], self.results["form"]["cpu_seconds"]
        # A container's /dev/shm may be too small for the smoke test.
        place = self.plan.folder if self.options.smoke else None
        for workload in WORKLOADS:
            if workload.name not in done and (workload.name in SMOKE_COMMANDS or not self.options.smoke):
                done[workload.name] = cpu.measure(workload, kinds, self.plan.generator, self.plan.rounds, seconds, place)
                self.save()
        print(*cpu.lines(done), "", sep="\n", flush=True)

    def compare_failover(self) -> None:
        if not self.results["failover"]:
            # `bench/run failover --smoke` covers etcd, whose elections take seconds.
            names = ["quorate"] if self.options.smoke else ["quorate", "etcd"]
            self.results["failover"] = failover.measure(names, self.plan.folder, self.results["form"]["trials"])
            self.save()
        print(*failover.lines(self.results["failover"]), "", sep="\n", flush=True)

    def complete(self) -> None:
        """Runs every stage, also after one has failed."""
        failed = 0
        for stage in (self.compare_clusters, self.compare_processor_time, self.compare_failover):
            try:
                stage()
            except Exception:
                traceback.print_exc()
                failed += 1
        if failed:
            hint = "" if self.options.smoke else "; --resume measures only the missing rows"
            raise Failure(f"{failed} of 3 stages failed, see above{hint}")


def check_smoke(results: Results, copy: Path) -> None:
    """Writes the docs into a copy, and checks the results."""
    for page in (pages.PAGE, pages.README):
        (copy / page).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / page, copy / page)
    pages.save(copy / pages.RESULTS, results)
    pages.write(copy, load(copy / pages.RESULTS))
    for plot in copy.rglob("*.svg"):
        xml.dom.minidom.parse(str(plot))
    if any(turn["faults"] for turns in results["clusters"].values() for own in turns.values() for turn in own):
        raise Failure(clusters.faults(results["clusters"]))


def main() -> None:
    options = arguments()
    if options.render:
        pages.write(ROOT, load(ROOT / pages.RESULTS))
        return
    generator = prepare(options)
    if options.build:
        return
    folder = machine.work_folder(options.dir)
    try:
        run = Run(options, generator, folder)
        if not options.is_complete:
            run.compare_clusters()
            return
        run.save()
        run.complete()
        if options.smoke:
            check_smoke(run.results, Path(folder) / "docs")
            return
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    pages.save(ROOT / pages.RESULTS, run.results)
    pages.write(ROOT, run.results)
    PROGRESS.unlink()
    say(f"written: {pages.PAGE}, its plots and results, and {pages.README}")
