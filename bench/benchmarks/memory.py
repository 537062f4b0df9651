"""Measures the resident bytes of a key or an element beside Redis and Valkey, and Quorate's peaks of memory.

  bench/run memory                            all rows and the peaks: about six minutes; needs 12 GiB of memory
  bench/run memory counter hash               only these rows
  bench/run memory peaks                      three nodes under overwrites and snapshots, and a follower that installs a snapshot
  bench/run memory --systems quorate          without the peers
  bench/run memory --smoke                    seconds

A figure is the growth of the resident set from an eighth of the keys to all of them. That set grows in steps of up to 2 MiB, so fewer than
a million keys give rough figures. QUORATE names a program that is built already.
"""

import argparse
import os
import shutil

from comparison import machine, memory, report
from comparison.systems import OtherBuild, Quorate

SMOKE_KEYS = 2_000


def arguments() -> argparse.Namespace:
    names = [*memory.ROWS, "peaks"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"some of {' '.join(names)} (default: all)")
    parser.add_argument("--systems", default="quorate,redis,valkey", help="some of %(default)s; Quorate always runs")
    parser.add_argument("--against", type=os.path.abspath, metavar="PROGRAM", help="another build of Quorate, as one more peer")
    parser.add_argument("--keys", type=int, default=memory.KEYS, help="keys of the first row; others have a share (default: %(default)s)")
    parser.add_argument("--smoke", dest="keys", action="store_const", const=SMOKE_KEYS)
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    if options.against and not shutil.which(options.against):
        parser.error(f"--against: {options.against} is not a program")
    named = {"quorate", *options.systems.split(",")}
    options.systems = [name for name in ("quorate", "redis", "valkey") if name in named] + ["against"] * bool(options.against)
    if unknown := set(options.rows) - set(names) or named - set(options.systems):
        parser.error(f"unknown name: {', '.join(sorted(unknown))}")
    if options.keys < 100:
        parser.error("--keys must be at least 100")
    options.rows = options.rows or names
    return options


def main() -> None:
    options = arguments()
    Quorate.program, OtherBuild.program = machine.build_quorate(), options.against
    folder = machine.work_folder(options.dir)
    try:
        print(*report.origin(machine.describe(folder, options.systems, Quorate.program), "bench/run memory"), sep="\n", flush=True)
        if rows := [name for name in memory.ROWS if name in options.rows]:
            print(*memory.lines(memory.measure(rows, options.systems, folder, options.keys), options.keys), "", sep="\n", flush=True)
        if "peaks" in options.rows:
            print(*memory.peak_lines(memory.measure_peaks(folder, options.keys), options.keys), sep="\n")
    finally:
        shutil.rmtree(folder, ignore_errors=True)
