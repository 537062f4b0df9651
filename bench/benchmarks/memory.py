"""Measures memory beside Redis and Valkey: fresh data, Quorate's peaks, and compaction and expiry with their latencies.

  bench/run memory                      all parts; needs 8 GiB of memory
  bench/run memory fresh                the bytes of a key or an element, for all kinds of data
  bench/run memory counter hash         only these kinds
  bench/run memory peaks                three nodes under overwrites and snapshots, and a follower that installs a snapshot
  bench/run memory deleted grown        compaction after deletions and after values grow, beside Redis with activedefrag
  bench/run memory expiry --publish     a million keys expire at once; replaces only this row in the manual
  bench/run memory --systems quorate    without the peers
  bench/run memory --smoke              seconds

A figure of fresh data is the growth of an empty server's resident set, so it includes the buffers that the writes have filled.
Latencies need an idle machine. QUORATE names a program that is built already.
"""

import argparse
import json
import os
import shutil
from typing import Any

from comparison import churn, machine, memory, pages, report
from comparison.systems import OtherBuild, Quorate

SYSTEMS = ["quorate", "redis", "valkey"]


def arguments() -> argparse.Namespace:
    names = ["fresh", *memory.ROWS, "peaks", *churn.EVENTS]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"some of {' '.join(names)} (default: all)")
    parser.add_argument("--systems", default=",".join(SYSTEMS), help="some of %(default)s; Quorate always runs")
    parser.add_argument("--against", type=os.path.abspath, metavar="PROGRAM", help="another build of Quorate, as one more peer")
    parser.add_argument("--keys", type=int, default=memory.KEYS, help="each row has a share of these keys (default: %(default)s)")
    parser.add_argument("--smoke", dest="keys", action="store_const", const=memory.SMOKE_KEYS)
    parser.add_argument("--publish", action="store_true", help="replace these figures in the manual and the README")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    if options.against and not shutil.which(options.against):
        parser.error(f"--against: {options.against} is not a program")
    named = {"quorate", *options.systems.split(",")}
    options.systems = [name for name in SYSTEMS if name in named] + ["against"] * bool(options.against)
    if unknown := set(options.rows) - set(names) or named - set(options.systems):
        parser.error(f"unknown name: {', '.join(sorted(unknown))}")
    if options.keys < 100:
        parser.error("--keys must be at least 100")
    if options.publish and (options.systems != SYSTEMS or options.keys != memory.KEYS or set(options.rows) & set(memory.ROWS)):
        parser.error("--publish needs the default systems and keys, and `fresh` instead of single kinds of data")
    options.rows = options.rows or names
    return options


def main() -> None:
    options = arguments()
    Quorate.program, OtherBuild.program = machine.build_quorate(), options.against
    folder = machine.work_folder(options.dir)
    try:
        described = machine.describe(folder, options.systems, Quorate.program)
        print(*report.origin(described, "bench/run memory"), sep="\n", flush=True)

        def finish(name: str, part: str, figures: dict[str, Any], lines: list[str]) -> None:
            print(*lines, "", sep="\n", flush=True)
            if options.publish:
                results = json.loads((machine.ROOT / pages.RESULTS).read_text())
                results[part] |= figures
                results.setdefault("memory_machines", {})[name] = described
                pages.save(machine.ROOT / pages.RESULTS, results)
                pages.write(machine.ROOT, results)

        if rows := [name for name in memory.ROWS if name in options.rows or "fresh" in options.rows]:
            sizes = memory.measure(rows, options.systems, folder, options.keys)
            finish("fresh", "memory", sizes, memory.lines(sizes, options.keys))
        if "peaks" in options.rows:
            peaks = memory.measure_peaks(folder, options.keys)
            finish("peaks", "peaks", peaks, memory.peak_lines(peaks, options.keys))
        for event in churn.EVENTS:
            if event in options.rows:
                outcomes = {event: churn.measure(event, options.systems, folder, options.keys)}
                finish(event, "churn", outcomes, churn.lines(outcomes, options.keys))
    finally:
        shutil.rmtree(folder, ignore_errors=True)
