"""Measures Quorate beside Redis, Valkey and etcd on this machine.

Each system runs as three nodes that sync every write. The results replace the marked part of docs/reference/benchmarks.md and the
plots in docs/reference/bench/. Missing Debian packages are installed: redis-server, redis-tools, etcd-server, protobuf-compiler.
Valkey takes part if valkey-server is on the PATH; conda-forge has a package of that name.

  bench/run                    three rounds of 3 s: about 25 minutes once all is built
  bench/run --quick            three rounds of 1 s: about 10 minutes
  bench/run --types            only the commands of the types; writes no docs
  bench/run set-50 get-50      only these workloads; writes no docs
  bench/run --list             lists the workloads
  bench/run --build            only installs and builds
  bench/run --render           writes the docs from docs/reference/bench/results.json
  bench/run --smoke            tests this script in seconds, with the installed systems; writes no docs

The other benchmarks are subcommands, each with its own --help: bulk, compression, failover, large, memory, operations,
profile, snapshots and start.

QUORATE and QUORATE_LOAD name programs that are built already. Run nothing else on the machine meanwhile.
"""

import argparse
import contextlib
import itertools
import json
import os
import pathlib
import shutil
import xml.dom.minidom

from comparison import disks, machine, plots, report, works
from comparison.machine import ROOT, Trouble, say
from comparison.report import DOCUMENT, PLOTS_FOLDER
from comparison.systems import SYSTEMS

RESULTS = PLOTS_FOLDER / "results.json"
# The rounds, and the seconds of a measurement, of its warm-up and of redis-benchmark.
FORMS = {"full": (3, 3.0, 0.5, 2.0), "quick": (3, 1.0, 0.2, 0.7), "smoke": (1, 1.0, 0.1, 0.1)}
SMOKE_WORKS = ["set-50-p16", "get-follower", "set-1-slow", "evalsha-50-p16"]


def arguments():
    names = [work.name for work in works.ALL]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("works", nargs="*", metavar="WORK", help="all, if none is named")
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--types", action="store_true")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--build", action="store_true")
    parser.add_argument("--render", action="store_true")
    parser.add_argument("--rounds", type=int, help="how often each system does each work")
    parser.add_argument("--seconds", type=float, help="how long a turn is measured")
    usual_systems = ",".join(name for name in SYSTEMS if name != "valkey" or shutil.which("valkey-server"))
    parser.add_argument("--systems", default=usual_systems, help=f"some of {','.join(SYSTEMS)}")
    parser.add_argument("--dir", help="where data is kept meanwhile: on a disk")
    options = parser.parse_args()
    for name in options.works:
        if name not in names:
            parser.error(f"no work is named {name}; there are {', '.join(names)}")
    options.is_complete = options.systems == usual_systems and not options.works and not options.types
    options.systems = [name for name in options.systems.split(",") if name != "etcd" or not options.types]
    if "valkey" in options.systems and not shutil.which("valkey-server"):
        parser.error("valkey-server is not on the PATH: install it, or leave valkey out")
    for name in options.systems:
        if name not in SYSTEMS:
            parser.error(f"no system is named {name}; there are {', '.join(SYSTEMS)}")
    options.form = "smoke" if options.smoke else "quick" if options.quick else "full"
    rounds, seconds, options.warm_up, options.check_seconds = FORMS[options.form]
    options.rounds = rounds if options.rounds is None else options.rounds
    options.seconds = seconds if options.seconds is None else options.seconds
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be more than 0")
    return options


def prepare(options):
    """Installs and builds what is needed; a smoke test leaves out what is not there."""
    if options.smoke:
        options.systems = [name for name in options.systems if all(shutil.which(it) for it in SYSTEMS[name].programs)]
        if "etcd" in options.systems and shutil.which("protoc") is None and "QUORATE_LOAD" not in os.environ:
            options.systems.remove("etcd")
    programs = [program for name in options.systems for program in SYSTEMS[name].programs]
    if "etcd" in options.systems and "QUORATE_LOAD" not in os.environ:
        programs.append("protoc")
    machine.install(programs)
    quorate, generator = machine.build("etcd" in options.systems)
    SYSTEMS["quorate"].program = quorate
    return quorate, generator


def run(options, quorate, generator, folder):
    """Runs all turns and returns the results."""
    usual = works.TYPES if options.types else works.ALL
    names = options.works or (SMOKE_WORKS if options.smoke else [work.name for work in usual])
    chosen = [work for work in works.ALL if work.name in names]
    flags = ["--types"] * options.types + [f"--{options.form}"] * (options.form != "full")
    command = " ".join(["bench/run", *flags, *options.works])
    results = {
        "machine": machine.describe(folder, options.systems, quorate),
        "systems": options.systems,
        "form": {"command": command, "rounds": options.rounds, "seconds": options.seconds, "warm_up": options.warm_up},
        "turns": {work.name: {name: [] for name in options.systems} for work in chosen},
    }
    say(f"data in {folder}, {results['machine']['file_system']}; fdatasync takes {results['machine']['sync_us']} µs")
    for _, group in itertools.groupby(chosen, key=lambda work: work.setup):
        for work, system, figures in run_group(options, list(group), generator, folder):
            results["turns"][work.name][system.name].append(figures)
            say(
                f"{work.title:38}{system.label:9}{figures['throughput']:10,.0f}/s"
                f"  p50 {figures['p50'] / 1000:8.3f} ms  p99 {figures['p99'] / 1000:8.2f} ms"
            )
    return results


def run_group(options, group, generator, folder):
    """Runs workloads that share a setup. Yields the workload, the system and the figures of each turn."""
    first = group[0]
    names = [name for name in options.systems if name != "etcd" or first in works.WORKS]
    with contextlib.ExitStack() as stack:
        folder, environment = stack.enter_context(disks.prepared(first.disk, folder))
        systems = [stack.enter_context(works.started(SYSTEMS[name], folder, environment)) for name in names]
        for number in range(1, options.rounds + 1):
            for system in systems if number == 1 or first.consumes else []:
                if first.command:
                    works.fill_types(system, first, generator)
                else:
                    works.fill(system, generator)
            check_seconds = options.check_seconds if number == 1 and first in works.WORKS else 0
            for work, system in itertools.product(group, systems):
                # Each workload has its own seeds, so that it does not add the members that another has added.
                seed = number * len(works.ALL) + works.ALL.index(work)
                yield work, system, works.measure(system, work, generator, options.seconds, options.warm_up, seed, check_seconds)
                system.wait_until_settled()
                system.wait_until_quiet()


def write_docs(results, document, plots_folder):
    """Writes the plots and the generated part of the document."""
    figures = report.of_strings(report.summaries(results))
    plots_folder.mkdir(exist_ok=True)
    for name, _, draw in plots.PLOTS:
        (plots_folder / name).write_text(draw(figures, results["systems"]))
    report.write_part(document, report.markdown(results, [(name, title) for name, title, _ in plots.PLOTS]))


def check_smoke(results, folder):
    """Writes a copy of the docs and checks it."""
    document = pathlib.Path(folder) / "benchmarks.md"
    document.write_text(DOCUMENT.read_text())
    write_docs(results, document, pathlib.Path(folder) / "bench")
    for name, _, _ in plots.PLOTS:
        xml.dom.minidom.parse(str(pathlib.Path(folder) / "bench" / name))
    written, source = document.read_text(), DOCUMENT.read_text()
    by_hand = [text.split(report.BEGIN)[0] + text.split(report.END)[1] for text in (written, source)]
    if by_hand[0] != by_hand[1]:
        raise Trouble("the part of docs/reference/benchmarks.md that people write would be changed")
    for work, systems in results["turns"].items():
        for name, turns in systems.items():
            if any(turn["errors"] or turn["unanswered"] or turn["misses"] or not turn["commands"] for turn in turns):
                raise Trouble(f"{name} at {work}: commands failed: {turns[0]['first_error']}")
            if f"| {SYSTEMS[name].label} |" not in written:
                raise Trouble(f"{name} at {work} is not in the table")


def main():
    options = arguments()
    if options.list:
        print("\n".join(f"{work.name:16}{work.title}" for work in works.ALL))
        return
    if options.render:
        if not RESULTS.exists():
            raise Trouble(f"{RESULTS} is not there; bench/run writes it")
        write_docs(json.loads(RESULTS.read_text()), DOCUMENT, PLOTS_FOLDER)
        return
    quorate, generator = prepare(options)
    if options.build:
        return
    folder = machine.work_folder(options.dir)
    try:
        results = run(options, quorate, generator, folder)
        figures = report.summaries(results)
        for table in (report.cost_table, report.latency_table, report.rate_table):
            print(*table(figures, options.systems), "", sep="\n")
        print(*report.faults(figures), sep="\n")
        if options.smoke:
            check_smoke(results, folder)
            say("all of it works: " + ", ".join(SYSTEMS[name].label for name in options.systems))
        elif options.is_complete:
            PLOTS_FOLDER.mkdir(exist_ok=True)
            machine.save(RESULTS, results)
            write_docs(results, DOCUMENT, PLOTS_FOLDER)
            say(f"written: {DOCUMENT.relative_to(ROOT)}, {PLOTS_FOLDER.relative_to(ROOT)}/")
        else:
            say("the docs are unchanged: only a run of all workloads and systems writes them")
    finally:
        shutil.rmtree(folder, ignore_errors=True)
