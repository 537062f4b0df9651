"""The times in which one node starts, and in which a new node copies it.

  bench/run start                  all parts
  bench/run start large            10 GB, beside the time of only reading the files; a few minutes, and twice as much memory as data
  bench/run start sessions         the load of a snapshot and the replay of overwrites, also with spilling, beside Redis
  bench/run start copy             a new node or replica copies the sessions, beside Redis
  bench/run start --smoke          seconds, with little data, which need not reach the spill disk

`sessions` and `copy` rewrite their figures in bench/pages/node.md, unless a flag changes their sizes or adds a build.
QUORATE, QUORATE_LOAD and QUORATE_BED name programs that are built already. Run nothing else on the machine meanwhile.
"""

import argparse
import functools
import random
import shutil
import time
from collections.abc import Sequence
from pathlib import Path

from comparison import machine, pages, report, sessions, sides, works
from comparison.machine import say
from comparison.ratios import TRIALS
from comparison.sessions import LoneRedis, Node, Server, SpillingNode, evict, key_count
from comparison.systems import OtherBuild, Quorate, info
from nodes import Failure

PARTS = ["large", "sessions", "copy"]
VALUE_BYTES = 2_000
# Smaller values never spill.
SPILLED_BYTES_MIN = 320
# By default, a spilling node has the memory for itself and its reserves, and for the part of each key that never spills.
NODE_BYTES, KEY_BYTES = 256 << 20, 400
# A run with other values of these options is not published.
SIZES = ("keys", "value_bytes", "overwrites", "copy_value_bytes", "limit", "cold", "against", "smoke")


class LargeNode(Node):
    def fill(self, generator: Path, prefix: str, keys: int) -> None:
        say(f"writing {keys:,} keys")
        if keys:
            works.generate(
                generator, "--target", self.leader, "--fill", "--keys", keys, "--command", f"SET {prefix}:{{key}} {{value}}",
                "--value-bytes", VALUE_BYTES, "--pipeline", 64, "--connections", 16,
            )  # fmt: skip

    def timed_start(self, keys: int) -> tuple[float, float, float]:
        """Returns the seconds until the first read is answered, the processor seconds, and the GB read from the disk."""
        began = time.monotonic()
        self.start()
        self.wait_until("the node to serve reads", self.roles)
        seconds, pid = time.monotonic() - began, self.processes[0].pid
        if (found := key_count(self.ports[0])) != keys:
            raise Failure(f"the node has {found} keys after its start, not {keys}")
        counters = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
        figures = seconds, machine.cpu_seconds(pid), int(counters["read_bytes"]) / 1e9
        self.stop()
        return figures

    def files(self, kinds: Sequence[str] = ("snapshot", "wal")) -> list[Path]:
        return [path for kind in kinds for path in sorted(self.folder.glob(f"data/*/*.{kind}"))]


def read_seconds(paths: Sequence[Path]) -> float:
    began, buffer = time.monotonic(), bytearray(1 << 20)
    for path in paths:
        with open(path, "rb", buffering=0) as file:
            while file.readinto(buffer):
                pass
    return time.monotonic() - began


def measure_large(node: LargeNode, generator: Path, keys: int, log_keys: int) -> list[str]:
    """Returns the lines of the method and the table."""
    node.fill(generator, "saved", keys - log_keys)
    say("writing a snapshot")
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


def builds(kind: type[Node], options: argparse.Namespace, suffix: str = "", **fields: object) -> list[type[Server]]:
    """Returns a kind of node for this build, and one for that of `--against`."""
    chosen = [it for it in (Quorate, OtherBuild) if it.program]
    return [type(it.name, (kind,), {"label": it.label + suffix, "program": it.program, "flags": options.flag, **fields}) for it in chosen]


def restart(options: argparse.Namespace, server: Server) -> sides.Turn:
    snapshot = server.snapshot_name()
    turn = server.timed_restart(options.keys, options.cold)
    if isinstance(server, SpillingNode) and not options.smoke and info(server.ports[0], "memory")["spill_disk_bytes"] == "0":
        raise Failure(f"{server.label} has nothing on its spill disk: give more --keys, or a lower --limit")
    expect_snapshot(server, snapshot)
    return turn


def expect_snapshot(server: Server, name: str) -> None:
    if server.is_saving(server.ports[0]) or server.snapshot_name() != name:
        raise Failure(f"{server.label} has taken a snapshot by itself, which shortens its replay: give fewer --overwrites")


def measure_sessions(options: argparse.Namespace, folder: str) -> tuple[str, sides.Works]:
    keys, overwrites = options.keys, options.overwrites or options.keys
    memory_bytes = options.limit << 20 if options.limit else NODE_BYTES + KEY_BYTES * keys
    spilling = builds(SpillingNode, options, ", spilling", memory_bytes=memory_bytes)
    measure, figures = functools.partial(restart, options), sides.Works()
    for size in options.value_bytes:
        kinds = [*builds(Node, options), *spilling * (size >= SPILLED_BYTES_MIN), LoneRedis]
        with sessions.filled(kinds, folder, keys, size) as servers:
            loads = sessions.trials("load", servers, measure, options.trials)
            for server in servers:
                say(f"{server.label}: overwriting {overwrites:,} sessions")
                snapshot = server.snapshot_name()
                server.write(random.Random(1).choices(range(keys), k=overwrites), size)
                expect_snapshot(server, snapshot)
            starts = sessions.trials("load and replay", servers, measure, options.trials)
        figures[f"load, {size:,} bytes"] = loads
        figures[f"replay, {size:,} bytes"] = {
            label: [sessions.excess(it, loads[label], keys / overwrites) for it in turns] for label, turns in starts.items()
        }
    method = (
        f"There were {options.trials} trials with {keys:,} sessions, and {overwrites:,} overwrites of random sessions in pipelines of "
        f"{sessions.PIPELINE}. The files were {'not ' * options.cold}in the page cache. "
        f"The spilling node had {memory_bytes >> 20:,} MiB."
    )
    return method, figures


def measure_copy(options: argparse.Namespace, folder: str) -> tuple[str, sides.Works]:
    keys, size = options.keys, options.copy_value_bytes
    with sessions.filled([*builds(Node, options, has_peer_port=True), LoneRedis], folder, keys, size) as servers:
        turns = sessions.trials("copy", servers, lambda server: server.timed_copy(keys), options.trials)
    return f"There were {options.trials} trials with {keys:,} sessions.", {f"copy, {size:,} bytes": turns}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", default=PARTS)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    large, small = parser.add_argument_group("large"), parser.add_argument_group("sessions and copy")
    large.add_argument("--gigabytes", type=float, default=10, help="the size of all values (default: 10)")
    large.add_argument("--log-percent", type=int, choices=range(101), default=33, metavar="PERCENT",
                       help="the share of the data in the log (default: 33, halfway between two snapshots)")  # fmt: skip
    small.add_argument("--keys", type=int, default=1_000_000, metavar="N", help="the number of sessions (default: %(default)s)")
    small.add_argument("--value-bytes", type=int, nargs="+", default=[100, 1000], metavar="N", help="for `sessions` (default: 100 1000)")
    small.add_argument("--copy-value-bytes", type=int, default=200, metavar="N", help="for `copy` (default: %(default)s)")
    small.add_argument("--overwrites", type=int, metavar="N", help="the writes to replay (default: as many as keys)")
    small.add_argument("--limit", type=int, metavar="MIB",
                       help=f"the memory of the spilling node (default: {NODE_BYTES >> 20}, and {KEY_BYTES} bytes for each key)")
    small.add_argument("--cold", action="store_true", help="empty the page cache before each start")
    small.add_argument("--trials", type=int, default=TRIALS, metavar="N")
    small.add_argument("--flag", action="append", default=[], help="a further flag of the nodes, as in --flag=--snapshot-compression=no")
    small.add_argument("--against", type=sides.program, metavar="PROGRAM", help="another build of Quorate, as one more peer")
    if parser.parse_args().smoke:
        parser.set_defaults(gigabytes=0.02, keys=5_000, trials=1)
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"unknown part {min(unknown)}: choose from {', '.join(PARTS)}")
    counts = options.keys, *options.value_bytes, options.copy_value_bytes, options.overwrites, options.limit, options.trials
    if any(it is not None and it < 1 for it in counts):
        parser.error("each count and size must be at least 1")
    options.is_published = options.trials >= TRIALS and all(getattr(options, it) == parser.get_default(it) for it in SIZES)
    return options


def main() -> None:
    options = arguments()
    Quorate.program, OtherBuild.program = machine.build_quorate(), options.against
    folder = machine.work_folder(options.dir)
    try:
        if "large" in options.parts:
            generator, keys = machine.build_generator(with_etcd=False), round(options.gigabytes * 1e9 / VALUE_BYTES)
            origin = report.origin(machine.describe(folder, ["quorate"], Quorate.program), "bench/run start")
            with works.started(LargeNode, folder, nodes=1) as node:
                print(*origin, *measure_large(node, generator, keys, keys * options.log_percent // 100), "", sep="\n", flush=True)
        for name, stored_name, measure in ("sessions", "start", measure_sessions), ("copy", "copy", measure_copy):
            if name in options.parts:
                described = machine.describe(folder, ["redis"], Quorate.program)
                method, figures = measure(options, folder)
                method += f" Quorate's nodes had `{' '.join(options.flag)}`." * bool(options.flag)
                part = pages.Part(machine=described, method=method, figures=figures)
                pages.finish(stored_name, part, [*sides.lines(figures), ""], options.is_published)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
