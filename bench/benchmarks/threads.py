"""Measures the main thread's time for a request, and the whole process's, with and without I/O threads.

One node of Quorate runs beside one Redis and one Valkey, on tmpfs. Valkey's benchmark sends GET or SET on 50 connections without a
pipeline. Quorate's main thread is its reactor.

  bench/run threads           about two minutes
  bench/run threads plain     without TLS
  bench/run threads --smoke   seconds

QUORATE names a program that is built already.
"""

import argparse
import os
import shutil

from comparison import machine, threads
from comparison.systems import OtherBuild, Quorate


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("transports", nargs="*", metavar="TRANSPORT", help="plain or tls (default: both)")
    parser.add_argument("--io-threads", type=int, default=threads.Plan.io_threads, help="the value to compare with 1 (default: 2)")
    parser.add_argument("--rounds", type=int, default=threads.Plan.rounds, help="turns of each system (default: %(default)s)")
    parser.add_argument("--seconds", type=float, default=threads.Plan.seconds, help="the measured time of a turn (default: %(default)s)")
    parser.add_argument("--systems", default="quorate,redis,valkey", help="some of %(default)s; Quorate always runs")
    parser.add_argument("--against", type=os.path.abspath, metavar="PROGRAM", help="another build of Quorate, as one more peer")
    parser.add_argument("--smoke", action="store_true")
    if parser.parse_args().smoke:
        parser.set_defaults(rounds=1, seconds=0.1)
    options = parser.parse_args()
    if options.against and not shutil.which(options.against):
        parser.error(f"--against: {options.against} is not a program")
    named = {"quorate", *options.systems.split(",")}
    options.systems = [name for name in ("quorate", "redis", "valkey") if name in named] + ["against"] * bool(options.against)
    if unknown := set(options.transports) - set(threads.TRANSPORTS) or named - set(options.systems):
        parser.error(f"unknown name: {', '.join(sorted(unknown))}")
    if options.rounds < 1 or options.seconds < 0.1 or options.io_threads < 2:
        parser.error("--rounds must be at least 1, --seconds at least 0.1, and --io-threads at least 2")
    return options


def main() -> None:
    options = arguments()
    Quorate.program, OtherBuild.program = machine.build_quorate(), options.against
    plan = threads.Plan(options.systems, options.rounds, options.seconds, options.io_threads, 1_000 if options.smoke else threads.Plan.keys)
    times = {transport: threads.measure(plan, transport) for transport in options.transports or threads.TRANSPORTS}
    print(*threads.lines(times), sep="\n")
