"""The start of one node with much data, beside the time of only reading its files.

  bench/run start            10 GB; a few minutes, and twice as much memory as data
  bench/run start --smoke    seconds, with 20 MB

QUORATE and QUORATE_LOAD name programs that are built already. Run nothing else on the machine meanwhile.
"""

import argparse
import os
import pathlib
import shutil
import time

from comparison import machine, report, works
from comparison.machine import Trouble, say
from comparison.systems import Quorate, info, request, wait_until

VALUE_BYTES = 2_000
PATIENCE_SECONDS = 600
# The log that remains after a snapshot: its tail, and partial or prepared segments.
LOG_REST_BYTES = 400e6


class Node(Quorate):
    """A cluster of one that takes snapshots only on request, at full speed."""

    def start(self):
        self.spawn(
            self.program, "serve", "--bind", f"127.0.0.1:{self.ports[0]}", "--data-dir", self.folder / "data",
            "--snapshot-log-size-min", "1000GiB", "--snapshot-log-size-max", "1000GiB", "--snapshot-bytes-per-second", "16GiB",
            "--scrub-bytes-per-second", 0,
        )  # fmt: skip

    def roles(self):
        return self.key_count() is not None and (self.ports[0], self.ports[0])

    def key_count(self):
        """Returns the number of keys, or None while the node serves no reads."""
        try:
            reply = request(self.ports[0], "DBSIZE")
        except OSError:
            return None
        return int(reply[1:]) if reply.startswith(":") else None

    def wait_until(self, what, condition):
        wait_until(what, lambda: self.check() or condition(), seconds=PATIENCE_SECONDS, pause_seconds=0.02)

    def fill(self, generator, prefix, keys):
        say(f"writing {keys:,} keys")
        if keys:
            works.generate(
                generator, "--target", self.leader, "--fill", "--keys", keys, "--command", f"SET {prefix}:{{key}} {{value}}",
                "--value-bytes", VALUE_BYTES, "--pipeline", 64, "--connections", 16,
            )  # fmt: skip

    def save(self):
        def is_done():
            fields = info(self.ports[0], "persistence")
            if fields["rdb_last_bgsave_status"] != "ok":
                raise Trouble(f"no snapshot was written: {self.last_words()}")
            return int(fields["snapshot_bytes"]) > 0 and int(fields["log_disk_bytes"]) < LOG_REST_BYTES

        say("writing a snapshot")
        request(self.ports[0], "BGSAVE")
        self.wait_until("the snapshot to replace the log", is_done)

    def timed_start(self, keys):
        """Returns the seconds until the first read is answered, the processor seconds, and the GB read from the disk."""
        began = time.monotonic()
        self.start()
        self.wait_until("the node to serve reads", lambda: self.key_count() is not None)
        seconds, pid = time.monotonic() - began, self.processes[0].pid
        if self.key_count() != keys:
            raise Trouble(f"the node has {self.key_count()} keys after its start, not {keys}")
        counters = dict(line.split(": ") for line in pathlib.Path(f"/proc/{pid}/io").read_text().splitlines())
        figures = seconds, machine.cpu_seconds(pid), int(counters["read_bytes"]) / 1e9
        self.stop()
        return figures

    def files(self, kinds=("snapshot", "wal")):
        return [path for kind in kinds for path in sorted(self.folder.glob(f"data/*/*.{kind}"))]


def evict(paths):
    """Removes these files from the page cache."""
    for path in paths:
        with open(path, "rb") as file:
            os.fdatasync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def read_seconds(paths):
    began, buffer = time.monotonic(), bytearray(1 << 20)
    for path in paths:
        with open(path, "rb", buffering=0) as file:
            while file.readinto(buffer):
                pass
    return time.monotonic() - began


def measure(node, generator, keys, log_keys):
    """Returns the lines of the method and the table."""
    node.fill(generator, "saved", keys - log_keys)
    node.save()
    node.fill(generator, "logged", log_keys)
    node.stop()
    snapshot_gb, log_gb = (sum(path.stat().st_size for path in node.files([kind])) / 1e9 for kind in ("snapshot", "wal"))
    say("reading and starting")
    evict(node.files())
    uncached_read = read_seconds(node.files())
    rows = {"in the page cache": (read_seconds(node.files()), *node.timed_start(keys))}
    evict(node.files())
    rows["not cached"] = (uncached_read, *node.timed_start(keys))
    method = report.paragraph(
        f"One node holds {keys:,} keys with values of {VALUE_BYTES:,} bytes, and is killed. Its log ({log_gb:.1f} GB) has {log_keys:,} of "
        f"them, and its compressed snapshot ({snapshot_gb:.1f} GB) has the others. A start lasts until the node answers a read. Each is "
        "measured once. `posix_fadvise` empties the page cache; the host of a virtual machine may still cache the files."
    )
    table = ["| files | only reading them, s | start, s | processor time, s | read from the disk, GB |", "|---|---:|---:|---:|---:|"]
    return method + table + [f"| {title} | {' | '.join(f'{figure:.1f}' for figure in row)} |" for title, row in rows.items()]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    parser.add_argument("--gigabytes", type=float, default=10, help="the size of all values (default: 10)")
    parser.add_argument("--log-percent", type=int, choices=range(101), default=33, metavar="PERCENT",
                        help="the share of the data in the log (default: 33, halfway between two snapshots)")  # fmt: skip
    options = parser.parse_args()
    Quorate.program, generator = machine.build(False)
    keys = round((0.02 if options.smoke else options.gigabytes) * 1e9 / VALUE_BYTES)
    folder = machine.work_folder(options.dir)
    try:
        origin = report.origin(machine.describe(folder, ["quorate"], Quorate.program), "bench/run start")
        with works.started(Node, folder) as node:
            lines = measure(node, generator, keys, keys * options.log_percent // 100)
            print(*origin, *lines, sep="\n", flush=True)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
