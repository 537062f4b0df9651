"""A node's memory before and after its keys were overwritten at random during snapshots.

  bench/run memory             ten million keys: about five minutes once all is built; needs 6 GiB of memory
  bench/run memory --keys N    another number of keys
  bench/run memory --smoke     seconds

QUORATE and QUORATE_LOAD name programs that are built already.
"""

import argparse
import shutil
import time

from comparison import machine, report, works
from comparison.systems import Quorate, info, request

KEYS = 10_000_000
# An idle node merges its copies slowly, and the memory becomes free only near the end.
REST_SECONDS = 75
# Enough commands in flight to keep the node busy.
FILL = ("--connections", "64", "--pipeline", "64")


class OneNode(Quorate):
    def start(self):
        del self.ports[1:]
        self.spawn(self.program, "serve", "--bind", f"127.0.0.1:{self.ports[0]}", "--data-dir", self.folder / "node")

    def roles(self):
        return info(self.ports[0])["raft_role"] == "leader" and self.ports * 2


def measure(node, generator, keys, seconds):
    """Returns the table's lines."""
    port, pid = node.ports[0], node.processes[0].pid

    def key_bytes():
        return machine.resident_bytes(pid) / keys

    def overwrite(seed):
        return works.generate(
            generator, "--target", node.leader, "--keys", keys, "--value-bytes", works.VALUE_BYTES, *FILL,
            "--warm-up", 0, "--duration", seconds, "--seed", seed,
        )["replies"]  # fmt: skip

    def at_rest():
        """Returns the figure after a rest in which no snapshot was written."""
        rested = 0
        while rested < REST_SECONDS * keys / KEYS:
            time.sleep(seconds)
            rested = 0 if node.is_saving(port) else rested + seconds
        return key_bytes()

    works.write_all(node, generator, keys, FILL)
    before, peak, written = at_rest(), 0, 0
    while written < keys:
        if not node.is_saving(port):
            request(port, "BGSAVE")
        written += overwrite(written + 1)
        peak = max(peak, key_bytes())
    return ["| bytes a key | before | at most | after |", "|---|---:|---:|---:|", f"| {keys:,} keys | {before:.0f} | {peak:.0f} | {at_rest():.0f} |"]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--keys", type=int, default=KEYS)
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    keys, seconds = (10_000, 0.1) if options.smoke else (options.keys, 1)
    Quorate.program, generator = machine.build(False)
    folder = machine.work_folder(options.dir)
    try:
        origin = report.origin(machine.describe(folder, ["quorate"], Quorate.program), "bench/run memory")
        with works.started(OneNode, folder) as node:
            table = measure(node, generator, keys, seconds)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    method = report.paragraph(
        f"One node holds keys with values of {works.VALUE_BYTES} bytes. It gets as many SETs of random keys as it has keys, while it "
        "writes one snapshot after another. The figures are its resident set. Before and after, it rests for "
        f"{REST_SECONDS * keys / KEYS:.3g} s."
    )
    print(*origin, *method, *table, sep="\n")
