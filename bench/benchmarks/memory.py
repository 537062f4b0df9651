"""Measures memory beside Redis and Valkey: fresh data, Quorate's peaks, and compaction.

  bench/run memory                      all parts; needs 8 GiB of memory
  bench/run memory fresh                the bytes of a key or an element, for all kinds of data
  bench/run memory counter hash         only these kinds
  bench/run memory peaks                three nodes under overwrites and snapshots, and a follower that installs a snapshot
  bench/run memory churn                compaction after deletions and after values grow, beside Redis with activedefrag
  bench/run memory fresh --publish      replaces only this part in the manual
  bench/run memory --systems quorate    without the peers
  bench/run memory --smoke              seconds

Each trial has new processes. QUORATE names a program that is built already.
"""

import argparse
import os
import shutil

from comparison import churn, machine, memory, pages, report
from comparison.ratios import TRIALS
from comparison.systems import OtherBuild, Quorate

SYSTEMS = ["quorate", "redis", "valkey"]


def arguments() -> argparse.Namespace:
    names = ["fresh", *memory.ROWS, "peaks", "churn"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"some of {' '.join(names)} (default: all)")
    parser.add_argument("--systems", default=",".join(SYSTEMS), help="some of %(default)s; Quorate always runs")
    parser.add_argument("--against", type=os.path.abspath, metavar="PROGRAM", help="another build of Quorate, as one more peer")
    parser.add_argument("--keys", type=int, default=memory.KEYS, help="each row has a share of these keys (default: %(default)s)")
    parser.add_argument("--trials", type=int, default=TRIALS)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--publish", action="store_true", help="replace these figures in the manual")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    if parser.parse_args().smoke:
        parser.set_defaults(keys=memory.SMOKE_KEYS, trials=1)
    options = parser.parse_args()
    if options.against and not shutil.which(options.against):
        parser.error(f"--against: {options.against} is not a program")
    named = {"quorate", *options.systems.split(",")}
    options.systems = [name for name in SYSTEMS if name in named] + ["against"] * bool(options.against)
    if unknown := set(options.rows) - set(names) or named - set(options.systems):
        parser.error(f"unknown name: {', '.join(sorted(unknown))}")
    if options.keys < 500 or options.trials < 1:
        parser.error("--keys must be at least 500, and --trials at least 1")
    if options.publish and (options.systems != SYSTEMS or set(options.rows) & set(memory.ROWS)):
        parser.error("--publish needs the default systems, and `fresh` instead of single kinds of data")
    if options.publish and (options.keys < memory.KEYS // 2 or options.trials < TRIALS):
        parser.error(f"--publish needs at least {memory.KEYS // 2} keys and {TRIALS} trials")
    options.rows = options.rows or names
    return options


def main() -> None:
    options = arguments()
    Quorate.program, OtherBuild.program = machine.build_quorate(), options.against
    folder = machine.work_folder(options.dir)
    try:
        described = machine.describe(folder, options.systems, Quorate.program)
        print(*report.origin(described, "bench/run memory"), sep="\n", flush=True)

        def finish(part: str, figures: object, lines: list[str], method: str) -> None:
            print(*lines, "", sep="\n", flush=True)
            if options.publish:
                pages.publish({part: pages.Part(machine=described, method=method, figures=figures)})

        keys, trials = options.keys, options.trials
        if rows := [name for name in memory.ROWS if name in options.rows or "fresh" in options.rows]:
            sizes = {name: memory.measure(name, options.systems, folder, keys, trials) for name in rows}
            method = f"Each of {trials} trials fills a new process. All its anonymous memory counts, and nothing is subtracted."
            finish("memory", sizes, memory.lines(sizes), method)
        if "peaks" in options.rows:
            peaks = memory.measure_peaks(folder, count := keys // 5, trials)
            finish("peaks", peaks, memory.peak_lines(peaks), f"Each of {trials} trials had {count:,} strings of 128 bytes.")
        if "churn" in options.rows:
            outcomes = {event: churn.measure(event, options.systems, folder, keys, trials) for event in churn.EVENTS}
            method = f"The table has the anonymous memory in {trials} trials. The deletions began with {churn.value_count(keys):,} values."
            finish("churn", outcomes, churn.lines(outcomes), method)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
