"""How long writes pause when the leader goes: Quorate and etcd side by side, on this machine.

Each is three nodes with its defaults. While a client writes through a node that does not lead, the leader is killed by
kill -9, stopped by SIGTERM, or asked to hand over; the systems take turns. The table and the plot go into
docs/reference/benchmarks.md (between its two marks for this; the rest is left alone) and docs/reference/bench/. etcd is installed if it is missing.

  bench/run failover               100 times each: 6 minutes
  bench/run failover --quick       10 times each: less than a minute
  bench/run failover --print       only prints, writes no docs
  bench/run failover --render      the docs again, from docs/reference/bench/failover.json
  bench/run failover --smoke       seconds: shows that all of this works, with what is installed; writes no docs

Every acknowledged write must have been counted, whatever the form. QUORATE names a program that is built already.
"""

import argparse
import asyncio
import contextlib
import json
import pathlib
import shutil
import statistics
import xml.dom.minidom

from comparison import failover, machine, plots, report
from comparison.failover import EVENTS
from comparison.machine import ROOT, Trouble, say
from comparison.report import DOCUMENT, LABELS, PLOTS_FOLDER, milliseconds, number, paragraph
from comparison.systems import SYSTEMS

RESULTS = PLOTS_FOLDER / "failover.json"
PLOT = "failover.svg"
MARKS = ("<!-- bench/run failover: from here to the next mark, it writes this part anew -->", "<!-- /bench/run failover -->")
TIMES = {"full": 100, "quick": 10, "smoke": 1}


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for flag in ("--quick", "--print", "--render", "--smoke"):
        parser.add_argument(flag, action="store_true")
    parser.add_argument("--dir", help="where data is kept meanwhile: on a disk")
    options = parser.parse_args()
    options.form = "smoke" if options.smoke else "quick" if options.quick else "full"
    options.systems = ["quorate", "etcd"]
    if options.smoke and shutil.which("etcd") is None:
        options.systems.remove("etcd")
    return options


def run(options, folder):
    times = TIMES[options.form]
    results = {
        "machine": machine.describe(folder, options.systems, SYSTEMS["quorate"].program),
        "form": {"command": " ".join(["bench/run failover", *(f"--{options.form}" for _ in [0] if options.form != "full")])},
        "systems": options.systems,
        "rounds": {event: {name: [] for name in options.systems} for event in EVENTS},
    }
    with contextlib.ExitStack() as stack:
        systems = {name: stack.enter_context(SYSTEMS[name](pathlib.Path(folder) / name)) for name in options.systems}
        # New nodes write zeros where their logs will be, which keeps the disk busy.
        for system in systems.values():
            system.wait_until_quiet()
        for event, (title, _) in EVENTS.items():
            for count in range(1, times + 1):
                rounds = {name: asyncio.run(failover.observe(system, event)) for name, system in systems.items()}
                for name, seen in rounds.items():
                    results["rounds"][event][name].append(seen)
                pauses = "".join(f"  {LABELS[name]} {milliseconds(seen['pause_ms'] * 1000):>5} ms" for name, seen in rounds.items())
                say(f"{title}, {count} of {times}:{pauses}")
        results["counts"] = {name: compare_counts(system, results["rounds"]) for name, system in systems.items()}
    return results


def compare_counts(system, events):
    """Compares the counter with what the client was told. What had no reply may or may not have been counted."""
    rounds = [seen for systems in events.values() for seen in systems[system.name]]
    acknowledged = sum(seen["acknowledged"] for seen in rounds)
    uncertain = sum(seen["unanswered"] + len(seen["errors"]) for seen in rounds)
    counted = system.counted()
    if not acknowledged <= counted <= acknowledged + uncertain:
        raise Trouble(f"{system.label} acknowledged {acknowledged} increments, {uncertain} are uncertain, and it counted {counted}")
    return {"acknowledged": acknowledged, "uncertain": uncertain, "counted": counted}


def table(results):
    lines = [
        "| | system | median pause, ms | 90 % | longest | slowest write, ms | writes failed |",
        "|---|---|---:|---:|---:|---:|---:|",
    ]
    for event, (title, _) in EVENTS.items():
        for name in results["systems"]:
            rounds = results["rounds"][event][name]
            pauses = sorted(seen["pause_ms"] for seen in rounds)
            median, longest, slowest = statistics.median(pauses), pauses[-1], max(seen["slowest_ms"] for seen in rounds)
            failed = sum(1 for seen in rounds if seen["unanswered"] or seen["errors"])
            cells = [title, LABELS[name]]
            cells += [milliseconds(value * 1000) for value in (median, pauses[(len(pauses) * 9 - 1) // 10], longest, slowest)]
            cells += [f"{failed} of {len(rounds)} times"]
            lines.append("| " + " | ".join(cells) + " |")
            title = ""
    return lines


def markdown(results):
    out = ["## When the leader goes", "", *report.origin(results["machine"], results["form"]["command"])]
    out += paragraph(
        "Quorate and etcd run side by side, three nodes each, with their defaults. A client increments a counter (etcd: writes a key) "
        "through a node that does not lead, one write after the other. At a random moment the leader is killed, is stopped, or is "
        "asked to hand over to the third node; then it is started again, and the other system has its turn."
    )
    out += paragraph(
        "The pause is the longest time without an acknowledgement. It is measured from that moment until "
        f"{failover.WRITES_AROUND} writes after the process has ended or the transfer is done. The client sends the next write if one has no "
        f"reply after {failover.PATIENCE_SECONDS * 1000:g} ms. This favours etcd, which loses the writes on their way to the old leader and "
        "reports that after 7 s. The column of failed writes counts the trials in which any write got an error or no reply."
    )
    out += [*table(results), "", f"![How long writes pause when the leader goes](bench/{PLOT})", ""]
    counts = [
        f"{LABELS[name]} acknowledged {number(it['acknowledged'])} writes and counted {number(it['counted'])}"
        + (f" ({number(it['uncertain'])} more, most of them sent while others waited, had an error or no reply)" if it["uncertain"] else "")
        for name, it in results["counts"].items()
    ]
    out += paragraph("; ".join(counts) + ".")
    return "\n".join(out).rstrip() + "\n"


def write_docs(results, document, plots_folder):
    """Writes the plot and this program's part of the document."""
    plots_folder.mkdir(exist_ok=True)
    panels = [
        (title.replace("`", ""), {name: [seen["pause_ms"] for seen in rounds] for name, rounds in results["rounds"][event].items()})
        for event, (title, _) in EVENTS.items()
    ]
    plot = plots.distributions("Pause of writes, cumulative", panels, results["systems"])
    xml.dom.minidom.parseString(plot)
    (plots_folder / PLOT).write_text(plot)
    report.write_part(document, markdown(results), *MARKS)


def main():
    options = arguments()
    if options.render:
        if not RESULTS.exists():
            raise Trouble(f"{RESULTS} is not there; bench/run failover writes it")
        write_docs(json.loads(RESULTS.read_text()), DOCUMENT, PLOTS_FOLDER)
        return
    machine.install(program for name in options.systems for program in SYSTEMS[name].programs)
    SYSTEMS["quorate"].program = machine.build_quorate()
    folder = machine.work_folder(options.dir)
    try:
        results = run(options, folder)
        print("\n".join(table(results)))
        if options.smoke:
            document = pathlib.Path(folder) / DOCUMENT.name
            shutil.copy(DOCUMENT, document)
            write_docs(results, document, pathlib.Path(folder) / "bench")
            if results["counts"]["quorate"]["uncertain"]:
                raise Trouble(f"writes through a node that lives failed: {results['rounds']}")
            say("all of it works: " + ", ".join(LABELS[name] for name in options.systems))
        elif not options.print:
            PLOTS_FOLDER.mkdir(exist_ok=True)
            machine.save(RESULTS, results)
            write_docs(results, DOCUMENT, PLOTS_FOLDER)
            say(f"written: {DOCUMENT.relative_to(ROOT)}, {PLOTS_FOLDER.relative_to(ROOT)}/{PLOT}")
    finally:
        shutil.rmtree(folder, ignore_errors=True)
