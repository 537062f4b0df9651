"""What clients notice of everything that happens to a cluster: three nodes of Quorate that sync every write.

The same steady load runs undisturbed and while something happens, in turn. Then the number of keys grows.

  bench/run operations                 two rounds, up to 10 million keys (10 GiB of memory): about 9 minutes
  bench/run operations --quick         shorter rounds, up to 1 million keys: 4 minutes
  bench/run operations idle transfers  only these items
  bench/run operations --list          the names of the items
  bench/run operations --smoke         seconds: shows that all of this works

QUORATE and QUORATE_LOAD name programs that are built already. Figures are worth something only on a machine that does
nothing else meanwhile.
"""

import argparse
import contextlib
import os
import shutil
import statistics
import tempfile

from comparison import disturbances, growth, machine, report, works
from comparison.disturbances import DISTURBANCES, Cluster, Extent
from comparison.machine import Trouble, say
from comparison.report import milliseconds, number, paragraph

GROWTH = "keys"
FORMS = {
    "full": Extent(2, 2.5, 0.5, 300_000, 10_000, (100_000, 1_000_000, 10_000_000)),
    "quick": Extent(2, 1.5, 0.5, 300_000, 10_000, (100_000, 1_000_000)),
    "smoke": Extent(1, 0.2, 0.1, 2_000, 500, (1_000,)),
}
# What a cluster with its data in memory takes of it.
MEMORY_FOLDER, MEMORY_FOLDER_BYTES = "/dev/shm", 6 << 30
PLACES = {
    "disk": "With the data on a disk:",
    "memory": "The same with the data in memory, where a sync takes no time:",
}
PERCENTILES = {"p50": "p50 ms", "p99": "p99 ms", "p99.9": "p99.9 ms", "max": "longest ms"}
SHARES = ("busy", "stolen")
LABELS = {"undisturbed": "without", "disturbed": "with"}


def arguments():
    names = [*(disturbance.name for disturbance in DISTURBANCES), GROWTH]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("items", nargs="*", metavar="ITEM", help="all, if none is named")
    for flag in ("--quick", "--smoke", "--list"):
        parser.add_argument(flag, action="store_true")
    parser.add_argument("--dir", help="where data is kept meanwhile: on a disk")
    options = parser.parse_args()
    for name in options.items:
        if name not in names:
            parser.error(f"no item is named {name}; there are {', '.join(names)}")
    options.form = "smoke" if options.smoke else "quick" if options.quick else "full"
    options.chosen = options.items or names
    return options


def run(options, quorate, generator, folder):
    extent = FORMS[options.form]
    command = " ".join(["bench/run operations", *(f"--{options.form}" for _ in [0] if options.form != "full"), *options.items])
    results = {
        "machine": machine.describe(folder, [], quorate),
        "form": {"command": command, "rounds": extent.rounds, "seconds": extent.seconds, "keys": extent.keys},
        "disturbances": {},
        "growth": None,
    }
    chosen = [disturbance for disturbance in DISTURBANCES if disturbance.name in options.chosen]
    for place in PLACES if chosen else []:
        with place_folder(place, folder, options) as own:
            if own:
                say(f"data on {machine.file_system(own)[0]}")
                with disturbances.started(own, generator, extent) as cluster:
                    results["disturbances"][place] = {item.name: disturbances.run(item, cluster) for item in chosen}
    if GROWTH in options.chosen:
        results["growth"] = growth.run(folder, generator, extent)
    return results


@contextlib.contextmanager
def place_folder(place, folder, options):
    """Where the data is; None if it cannot be there."""
    if place == "disk":
        yield folder
    elif options.smoke or not os.path.isdir(MEMORY_FOLDER) or shutil.disk_usage(MEMORY_FOLDER).free < MEMORY_FOLDER_BYTES:
        say(f"left out: the same with data in {MEMORY_FOLDER}")
        yield None
    else:
        with tempfile.TemporaryDirectory(prefix="quorate-bench-", dir=MEMORY_FOLDER) as own:
            yield own


def summary(turns):
    """The median of the rounds, and the longest latency of all."""
    figures = {name: statistics.median(turn[name] for turn in turns) for name in (*PERCENTILES, *SHARES)}
    figures["max"] = max(turn["max"] for turn in turns)
    return figures


def disturbed(results, place):
    """What was disturbed: (disturbance, figures by kind, turns by kind with notes)."""
    for disturbance in DISTURBANCES:
        kinds = results["disturbances"].get(place, {}).get(disturbance.name)
        if kinds:
            yield disturbance, {kind: summary(kinds[kind]) for kind in LABELS}, kinds


def disturbance_tables(results):
    lines = []
    for place, title in PLACES.items():
        if place in results["disturbances"]:
            lines += [*paragraph(title), "| meanwhile | " + " | ".join(PERCENTILES.values()) + " | busy | stolen | |"]
            lines += ["|---|" + "---:|" * (len(PERCENTILES) + 2) + "---|"]
        for disturbance, figures, kinds in disturbed(results, place):
            cells = [" → ".join(milliseconds(figures[kind][name]) for kind in LABELS) for name in PERCENTILES]
            cells += [" → ".join(f"{figures[kind][name]:.0%}" for kind in LABELS) for name in SHARES]
            lines.append(f"| {disturbance.title} | {' | '.join(cells)} | {kinds['notes'][0]} |")
        lines += ["", *faults(results, place)]
        lines += [""] if lines[-1] else []
    return lines


def faults(results, place):
    """Commands that failed or had no reply, by what happened meanwhile."""
    lines = []
    for disturbance, _, kinds in disturbed(results, place):
        for kind, label in LABELS.items():
            for name, words in [("errors", "commands failed"), ("unanswered", "commands had no reply")]:
                count = sum(turn[name] for turn in kinds[kind])
                if count:
                    first = next((f", the first: `{turn['first_error']}`" for turn in kinds[kind] if turn["first_error"]), "")
                    lines.append(f"- {disturbance.title}, {label}: {count:,} {words}{first if name == 'errors' else ''}.")
    return lines


def growth_table(grown):
    lines = [
        "| keys | SET/s | | CPU µs/SET | GET/s | | CPU µs/GET | memory per key |",
        "|---:|---:|---:|---:|---:|---:|---:|---:|",
    ]
    first = {}
    for size, key_bytes in grown["key_bytes"].items():
        cells = [number(int(size))]
        for work in growth.WORKS:
            turns = grown["turns"][work.name][size]
            rate, cpu_us = (statistics.median(turn[name] for turn in turns) for name in ("throughput", "cpu_us"))
            cells += [number(rate), f"{rate / first.setdefault(work.name, rate):.0%}", f"{cpu_us:.1f}"]
        lines.append("| " + " | ".join([*cells, f"{key_bytes:.0f} B"]) + " |")
    return lines


def lines(results):
    """Returns the method and the table of each part that has run."""
    form = results["form"]
    out = report.origin(results["machine"], form["command"])
    if results["disturbances"]:
        out += paragraph(
            f"Three nodes hold {number(form['keys'])} keys with values of {works.VALUE_BYTES} bytes. {disturbances.CONNECTIONS} clients of "
            f"the leader and of one follower send {number(disturbances.RATE)} commands a second, {disturbances.READ_SHARE:.0%} of them GET, "
            f"the others SET, at fixed intervals. Each of the {form['rounds']} rounds runs for {form['seconds']:g} s undisturbed, and then "
            "equally long with the disturbance. A cell shows both figures, as without → with. Percentiles are medians of the rounds. Busy "
            "and stolen are shares of all cores' time; stolen time went to other guests of the host."
        )
        out += disturbance_tables(results)
    if results["growth"]:
        out += paragraph(
            "Clusters of each size take turns at SET and GET, with 50 connections and a pipeline of 16. Percentages refer to the first "
            "row. CPU time is the sum of the three nodes."
        )
        out += growth_table(results["growth"])
    return out


def main():
    options = arguments()
    if options.list:
        print("\n".join(f"{item.name:12}{item.title}" for item in DISTURBANCES) + f"\n{GROWTH:12}more keys")
        return
    Cluster.program, generator = machine.build(with_etcd=False)
    disturbances.allow_connections(FORMS[options.form].idle_connections)
    folder = machine.work_folder(options.dir)
    try:
        results = run(options, Cluster.program, generator, folder)
        print(*lines(results), sep="\n")
        if options.smoke and faults(results, "disk"):
            raise Trouble(" ".join(faults(results, "disk")))
    finally:
        shutil.rmtree(folder, ignore_errors=True)
