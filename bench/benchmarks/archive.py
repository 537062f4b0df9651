"""The cost of the archive for SET, its lag, and the time of a restore.

Each part takes about three minutes.

  bench/run archive            all parts
  bench/run archive set        SET with and without the archive, in paired rounds
  bench/run archive lag        the age of the oldest write that the archive lacks, also when the leader is killed
  bench/run archive restore    a restore of 1 GB and an hour of log; needs 4 GB of memory and 8 GB of disk
  bench/run archive --smoke    seconds, with little data

The store is `rclone serve s3` on this machine, or with --store directory a directory.
QUORATE and QUORATE_LOAD name programs that are built already. Run nothing else on the machine meanwhile.
"""

import argparse
import concurrent.futures
import contextlib
import json
import os
import random
import shutil
import socket
import statistics
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from comparison import machine, report, steal, works
from comparison.machine import say
from comparison.systems import Quorate, info
from nodes import Failure, Process, request, wait_until

PATIENCE_SECONDS = 600
SAMPLE_SECONDS = 0.05
# The load generator repeats its values. A restore would share equal ones from 512 bytes on, and need far less memory.
SNAPSHOT_VALUE_BYTES = 500


@dataclass
class Store:
    """The place of an archive."""

    address: str
    # The objects, as files.
    directory: Path
    environment: dict[str, str]
    description: str

    def files(self, suffix: str) -> list[Path]:
        return list(self.directory.glob(f"*/shard-*/*/*.{suffix}"))

    def end(self) -> tuple[int, float]:
        """Returns the index and the time of the last entry that can be restored. Reads the names, and trusts no node."""
        snapshots = [path.stem.split("-") for path in self.files("snapshot")]
        index, time_ms = max(((int(last), int(time_ms)) for last, _, time_ms, _ in snapshots), default=(0, 0))
        for first, last, _, later_ms, _ in sorted(path.stem.split("-") for path in self.files("log")):
            if index and int(first) - 1 <= index < int(last):
                index, time_ms = int(last), int(later_ms)
        return index, time_ms / 1000


class Cluster(Quorate):
    """Three nodes, which archive if they have a store."""

    def __init__(self, folder: Path, store: Store | None) -> None:
        super().__init__(folder)
        self.store = store
        self.environment = store.environment | {"QUORATE_ARCHIVE": store.address} if store else {}

    def wait_until_archived(self) -> int:
        """Returns the index of the last entry."""
        self.wait_until_settled()
        applied = int(info(self.ports[0], "raft")["raft_applied_index"])
        wait_until("the archive to catch up", lambda: self.check() or not self.store or self.store.end()[0] >= applied,
                   seconds=PATIENCE_SECONDS)  # fmt: skip
        return applied


class Node(Cluster):
    """A cluster of one that takes no snapshot by itself."""

    def start(self) -> None:
        self.spawn(
            self.program, "serve", "--bind", f"127.0.0.1:{self.ports[0]}", "--data-dir", self.folder / "data",
            "--snapshot-log-size-min", "1000GiB", "--snapshot-log-size-max", "1000GiB", "--snapshot-bytes-per-second", "16GiB",
            "--snapshot-send-bytes-per-second", "16GiB", "--archive-lag", "100ms",
        )  # fmt: skip

    def roles(self) -> tuple[int, int] | None:
        fields = info(self.ports[0], "raft")
        is_ready = fields["raft_role"] == "leader" and fields["raft_applied_index"] == fields["raft_commit_index"] != "0"
        return (self.ports[0], self.ports[0]) if is_ready else None


@contextlib.contextmanager
def opened_store(kind: str, folder: Path) -> Iterator[Store]:
    directory = folder / "store/bucket"
    directory.mkdir(parents=True)
    if kind == "directory":
        yield Store(str(directory), directory, {}, "a directory on the nodes' disk")
        return
    if shutil.which("rclone") is None:
        raise Failure("rclone not found: install version 1.65 or later, or use --store directory")
    (port,) = machine.free_ports(1)
    command = ["rclone", "serve", "s3", "--addr", f"127.0.0.1:{port}", "--auth-key", "bench,secret", directory.parent]
    server = Process(command, folder / "rclone.log", {"RCLONE_CONFIG": "/dev/null"})
    environment = {name: "" for name in os.environ if name.startswith("AWS_")} | {
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}", "AWS_ACCESS_KEY_ID": "bench", "AWS_SECRET_ACCESS_KEY": "secret",
        "AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true", "NO_PROXY": "127.0.0.1",
    }  # fmt: skip

    def is_listening() -> bool:
        server.check("rclone")
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    try:
        wait_until("rclone to listen", is_listening)
        yield Store("s3://bucket", directory, environment, "`rclone serve s3`, which shares the cores and the disk")
    finally:
        server.end()


def spread(ratios: list[float]) -> str:
    """Formats the median and the quartiles."""
    low, median, high = statistics.quantiles(ratios, method="inclusive")
    return f"{median:.3f} ({low:.3f}–{high:.3f})"


def set_pair(clusters: list[Cluster], options: argparse.Namespace, pipeline: int, seed: int) -> dict[Cluster, tuple[float, float]]:
    """Returns each cluster's SETs a second, and its processor microseconds for one."""
    # Both count the whole pair, so that both include the same idle time.
    before, reports = {cluster: cluster.cpu_seconds() for cluster in clusters}, {}
    for cluster in clusters:
        reports[cluster] = works.generate(options.generator, "--target", cluster.leader, "--pipeline", pipeline, "--seed", seed,
                                          "--duration", options.seconds, "--warm-up", options.seconds / 3)  # fmt: skip
        # Otherwise the last uploads would slow the other cluster.
        cluster.wait_until_archived()
        cluster.wait_until_quiet()
    return {it: (seen["throughput"], (it.cpu_seconds() - before[it]) * 1e6 / seen["replies"]) for it, seen in reports.items()}


def measure_set(folder: Path, store: Store, options: argparse.Namespace) -> Iterator[str]:
    yield from report.paragraph(
        f"Two clusters of three nodes take turns, for {options.rounds} pairs of rounds of {options.seconds:g} s. One archives to "
        f"{store.description}. 50 connections write values of {works.VALUE_BYTES} bytes to {works.KEYS:,} keys. A ratio compares the "
        "rounds of a pair; the table has its median and quartiles. Processor time is that of all nodes, without the store."
    )
    yield "| pipeline | SET/s without | with the archive | ratio | processor µs per SET without | with the archive | ratio |"
    yield "|---:|---:|---:|---:|---:|---:|---:|"
    with Cluster(folder / "plain", None) as plain, Cluster(folder / "archiving", store) as archiving:
        for cluster in (plain, archiving):
            works.fill(cluster, options.generator, 1_000 if options.smoke else works.KEYS)
            cluster.wait_until_archived()
        for pipeline in options.pipelines:
            pairs = []
            for number in range(options.rounds):
                pairs.append(steal.turn(set_pair, [plain, archiving] if number % 2 else [archiving, plain], options, pipeline, number))
                say(f"pipeline {pipeline}, pair {number + 1}: {pairs[-1][plain][0]:,.0f} and {pairs[-1][archiving][0]:,.0f} SET/s")
            cells = [str(pipeline)]
            for column, form in enumerate([",.0f", ".1f"]):
                without, with_it = ([pair[cluster][column] for pair in pairs] for cluster in (plain, archiving))
                cells += [format(statistics.median(figures), form) for figures in (without, with_it)]
                cells.append(spread([ours / theirs for ours, theirs in zip(with_it, without, strict=True)]))
            yield f"| {' | '.join(cells)} |"


def sample_lag(cluster: Cluster, store: Store, generator: Path, seconds: float, flags: list[object], kills: bool) -> list[float]:
    """Writes through a follower, and returns samples of the lag in seconds."""
    cluster.wait_until_archived()
    victim = cluster.processes[place := cluster.place(cluster.leader)]
    began, samples = time.time(), []
    kill_time = began + seconds * random.uniform(0.3, 0.6)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        load = pool.submit(works.generate, generator, "--target", cluster.follower, "--duration", seconds, "--warm-up", 0, *flags)
        while not concurrent.futures.wait([load], SAMPLE_SECONDS).done:
            now = time.time()
            samples.append(max(now - max(store.end()[1], began), 0))
            if kills and now > kill_time and victim.returncode is None:
                victim.end()
        load.result()
    if victim.returncode is not None:
        cluster.start_again(place)
    return samples


def measure_lag(folder: Path, store: Store, options: argparse.Namespace) -> Iterator[str]:
    seconds = options.lag_seconds
    yield from report.paragraph(
        f"Three nodes archive to {store.description}, with the default `archive-lag` of 5 s. Clients write through a follower. The lag is "
        f"the time since the last entry that can be restored. The benchmark reads it from the store's files every "
        f"{SAMPLE_SECONDS * 1000:g} ms, in runs of {seconds:g} s."
    )
    yield "| load | runs | median lag, s | longest |"
    yield "|---|---:|---:|---:|"
    steady: list[object] = ["--rate", 1_000]
    loads: list[tuple[str, list[object], bool]] = [
        ("1,000 SET/s", steady, False),
        ("as many SETs as possible, pipeline 16", ["--pipeline", 16], False),
        ("1,000 SET/s, and `kill -9` of the leader in each run", steady, True),
    ]
    with Cluster(folder / "nodes", store) as cluster:
        for title, flags, kills in loads:
            runs = options.kills if kills else max(options.kills // 3, 1)
            samples = [lag for _ in range(runs) for lag in sample_lag(cluster, store, options.generator, seconds, flags, kills)]
            yield f"| {title} | {runs} | {statistics.median(samples):.1f} | {max(samples):.1f} |"
        cluster.wait_until_archived()
    if len({path.parent for path in store.files("snapshot")}) != 1:
        raise Failure("the archive has begun a new timeline, so it may have a gap")


def timed(store: Store, *words: object) -> tuple[Any, str]:
    """Runs a subcommand. Returns its result, and the cells for its time, processor time and peak memory."""
    command = [str(word) for word in (Quorate.program, *words, "--json")]
    began = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=os.environ | store.environment) as process:
        assert process.stdout
        printed = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise Failure(f"{' '.join(command)} failed, see above")
    return json.loads(printed), f"{time.monotonic() - began:.1f} | {usage.ru_utime + usage.ru_stime:.1f} | {usage.ru_maxrss / 1024:,.0f}"


def write_archive(folder: Path, store: Store, generator: Path, keys: int, writes: int) -> int:
    """Archives a snapshot, and a log that ends with FLUSHALL. Returns the index of the last SET."""
    with Node(folder / "node", None) as node:
        say(f"writing {keys:,} keys")
        works.generate(generator, "--target", node.leader, "--fill", "--keys", keys, "--value-bytes", SNAPSHOT_VALUE_BYTES,
                       "--command", "SET saved:{key} {value}", "--pipeline", 64, "--connections", 16)  # fmt: skip
        node.stop()
        node.store, node.environment = store, store.environment | {"QUORATE_ARCHIVE": store.address}
        node.start()
        node.wait_until_archived()
        say(f"writing {writes:,} SETs")
        for done in range(0, writes, works.KEYS):
            works.write_all(node, generator, min(works.KEYS, writes - done), ("--connections", 16, "--pipeline", 16, "--seed", done))
        last: int = node.wait_until_archived()
        request(node.ports[0], "FLUSHALL", seconds=PATIENCE_SECONDS)
        node.wait_until_archived()
    shutil.rmtree(node.folder)
    return last


def measure_restore(folder: Path, store: Store, options: argparse.Namespace) -> Iterator[str]:
    keys, writes = round(options.gigabytes * 1e9 / SNAPSHOT_VALUE_BYTES), round(options.rate * options.log_minutes * 60)
    last = write_archive(folder, store, options.generator, keys, writes)
    # A long log makes the node archive further snapshots, which would spare the restore its replay.
    snapshot, *later = sorted(store.files("snapshot"))
    for path in later:
        path.unlink()
    first, segments = int(snapshot.name.partition("-")[0]), store.files("log")
    yield from report.paragraph(
        f"The snapshot holds {keys:,} values of {SNAPSHOT_VALUE_BYTES:,} bytes, in {snapshot.stat().st_size / 1e6:,.0f} MB. The log holds "
        f"{options.log_minutes:g} minutes of {options.rate:,} SET/s: {writes:,} values of {works.VALUE_BYTES} bytes, and then a FLUSHALL. "
        f"It was written faster than that, so it has only {last - first:,} entries, in {len(segments):,} segments of together "
        f"{sum(path.stat().st_size for path in segments) / 1e6:,.0f} MB. The store is {store.description}. Each row is measured once."
    )
    yield "| command | time, s | processor time, s | peak memory, MiB |"
    yield "|---|---:|---:|---:|"
    found, cells = timed(store, "archive", "find", store.address, "--command", "flushall")
    yield f"| `archive find --command flushall` | {cells} |"
    for title, before, index in [("only the snapshot", first + 1, first), ("the snapshot and the log", found["index"], last)]:
        restored, cells = timed(store, "restore", "--from", store.address, "--before", before, "--data-dir", folder / "restored")
        if restored["index"] != index or restored["keys"] < keys:
            raise Failure(f"the restore should have {keys:,} keys at entry {index}: {restored}")
        shutil.rmtree(folder / "restored")
        yield f"| `restore`, {title} | {cells} |"
    yield f"| `archive verify` | {timed(store, 'archive', 'verify', store.address)[1]} |"


PARTS = {
    "set": ("SET with the archive", measure_set),
    "lag": ("The lag of the archive", measure_lag),
    "restore": ("Restore from the archive", measure_restore),
}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", nargs="?", choices=PARTS)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    parser.add_argument("--store", choices=["s3", "directory"], default="s3")
    parser.add_argument("--rounds", type=int, default=8, help="set: the pairs of rounds for each pipeline, at least 2 (default: 8)")
    parser.add_argument("--seconds", type=float, default=3, help="set: the length of a round (default: 3)")
    parser.add_argument("--pipelines", type=int, nargs="+", default=[1, 16], metavar="N", help="set: the pipelines (default: 1 16)")
    parser.add_argument("--kills", type=int, default=9, help="lag: the runs in which the leader is killed (default: 9)")
    parser.add_argument("--lag-seconds", type=float, default=9, help="lag: the length of a run (default: 9)")
    parser.add_argument("--gigabytes", type=float, default=1.25, help="restore: the size of the values, before compression (default: 1.25)")
    parser.add_argument("--rate", type=int, default=1_000, help="restore: the SETs for each second of log (default: 1000)")
    parser.add_argument("--log-minutes", type=float, default=60, help="restore: the length of the log (default: 60)")
    if parser.parse_args().smoke:
        parser.set_defaults(rounds=2, seconds=0.2, pipelines=[1], kills=1, lag_seconds=0.5, gigabytes=0.002, log_minutes=0.05)
    options = parser.parse_args()
    if options.rounds < 2 or options.kills < 1:
        parser.error("--rounds must be at least 2, and --kills at least 1")
    return options


def main() -> None:
    options = arguments()
    Quorate.program, options.generator = machine.build(False)
    for name in [options.part] if options.part else PARTS:
        title, measure = PARTS[name]
        command = f"bench/run archive {name}"
        folder = Path(machine.work_folder(options.dir))
        try:
            print(f"\n## {title}\n", *report.origin(machine.describe(folder, ["quorate"], Quorate.program), command), sep="\n")
            with opened_store(options.store, folder) as store:
                for line in measure(folder, store, options):
                    print(line, flush=True)
        finally:
            shutil.rmtree(folder, ignore_errors=True)
