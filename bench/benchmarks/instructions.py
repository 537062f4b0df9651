"""Counts the instructions of SET, GET, HSET and a script, and prints them beside the stored counts.

Three replicas run in one thread without I/O, under Valgrind, and 50 clients send to the leader. A count covers all three replicas. It
does not depend on the machine's speed, so it shows a change of a few percent. No count makes this command fail. The work of the search
threads is not counted.

QUORATE_INSTRUCTIONS names a program that is built already.
"""

import argparse
import itertools
import json
import platform
import subprocess
import tempfile
from pathlib import Path

from comparison import machine, report
from comparison.machine import ROOT
from nodes import Failure

STORED = ROOT / "bench/micro/instructions.json"
COUNTED = "quorate_instructions::counted"


def count(program: Path) -> dict[str, int]:
    """Returns the instructions for one command, by the title of its load."""
    with tempfile.NamedTemporaryFile("r") as file:
        command = ["valgrind", "--tool=callgrind", "--quiet", "--combine-dumps=yes", f"--callgrind-out-file={file.name}"]
        command += [f"--toggle-collect={COUNTED}", f"--dump-after={COUNTED}", str(program)]
        done = subprocess.run(command, stdout=subprocess.PIPE, text=True)
        if done.returncode != 0:
            raise Failure(f"{program} failed under Valgrind, see above")
        totals = (int(line.split()[1]) for line in Path(file.name).read_text().splitlines() if line.startswith("totals: "))
    counts = {}
    for calls, commands, title in (line.split(" ", 2) for line in done.stdout.splitlines()):
        counts[title] = sum(itertools.islice(totals, int(calls))) // int(commands)
    if not counts or not all(counts.values()):
        raise Failure(f"Valgrind counted nothing in {COUNTED}")
    return counts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--store", action="store_true", help=f"write the counts to {STORED.relative_to(ROOT)}")
    options = parser.parse_args()
    machine.install(["valgrind"])
    # With `quorate` in the same build, the libraries get the features of a release, and Cargo reuses them.
    counts = count(machine.build_program("QUORATE_INSTRUCTIONS", "micro", "quorate-instructions", "-p", "quorate"))
    build = f"{machine.output('rustc', '--version').split(' (')[0]} on {platform.machine()}"
    stored = json.loads(STORED.read_text())
    rows = []
    for title, now in counts.items():
        before = stored["instructions"].get(title)
        rows.append([title, f"{now:,}", *([f"{before:,}", f"{(now / before - 1) * 100:+.1f} %"] if before else ["", ""])])
    print(*report.table(["instructions for each command", "now", "stored", "change"], rows), sep="\n")
    if build != stored["build"]:
        print(f"The stored counts come from {stored['build']}, and these from {build}.")
    if options.store:
        STORED.write_text(json.dumps({"build": build, "instructions": counts}, indent=2) + "\n")
