"""Measures the processor time of each command: one node of Quorate beside one Redis and one Valkey.

All run on tmpfs, and Redis and Valkey with `appendfsync always`. They take turns, in an order that rotates. The time is that of the
whole process, with snapshots and rewrites of the append-only file. A figure is the median of the rounds, and ± is half the distance
between their quartiles. Less is better.

QUORATE and QUORATE_LOAD name programs that are built already.
"""

import argparse
import os
import shutil

from comparison import cpu, machine
from comparison.commands import WORKLOADS
from comparison.machine import say
from comparison.systems import SYSTEMS, OtherBuild, Quorate
from nodes import Failure


def arguments() -> argparse.Namespace:
    names = [workload.name for workload in WORKLOADS]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("workloads", nargs="*", metavar="WORKLOAD", help=f"some of {' '.join(names)} (default: all)")
    parser.add_argument("--rounds", type=int, default=9, help="turns of each system (default: 9)")
    parser.add_argument("--seconds", type=float, default=0.2, help="the length of a turn (default: 0.2)")
    parser.add_argument("--systems", default="quorate,redis,valkey", help="some of quorate,redis,valkey; Quorate always runs")
    parser.add_argument("--against", type=os.path.abspath, metavar="PROGRAM", help="another build of Quorate, as one more peer")
    options = parser.parse_args()
    if options.against and not shutil.which(options.against):
        parser.error(f"--against: {options.against} is not a program")
    options.peers = [name for name in options.systems.split(",") if name != "quorate"]
    if unknown := set(options.workloads) - set(names) or set(options.peers) - {"redis", "valkey"}:
        parser.error(f"unknown name: {', '.join(sorted(unknown))}")
    if options.rounds < 1 or options.seconds < 0.01:
        parser.error("--rounds must be at least 1, and --seconds at least 0.01")
    return options


def main() -> None:
    options = arguments()
    Quorate.program, generator = machine.build(with_etcd=False)
    OtherBuild.program = options.against
    peers = [SYSTEMS[name] for name in options.peers] + [OtherBuild] * bool(options.against)
    times: cpu.Times = {}
    failed = []
    for workload in (workload for workload in WORKLOADS if workload.name in options.workloads or not options.workloads):
        try:
            times[workload.name] = cpu.measure(workload, [Quorate, *peers], generator, options.rounds, options.seconds)
        except Failure as trouble:
            say(f"{workload.name:14}{trouble}")
            failed.append(workload.name)
    print(*cpu.lines(times), sep="\n")
    if failed:
        raise Failure(f"failed: {' '.join(failed)}")
