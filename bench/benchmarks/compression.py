"""The gain and the cost of compression, on the records of tests/real and on random bytes.

  bench/run compression            about one minute
  bench/run compression --smoke    seconds, with few records

QUORATE and QUORATE_LOAD name programs that are built already. Run nothing else on the machine meanwhile.
"""

import argparse
import concurrent.futures
import os
import random
import shutil
import socket
import statistics
import time

from comparison import machine, report, works
from comparison.machine import Trouble, say
from comparison.systems import NODES, OPENER, Quorate, wait_until

CONNECTIONS, PIPELINE = 4, 32
PATIENCE_SECONDS = 60
OK = b"+OK\r\n"


def cluster_with(setting):
    """Returns the class of a cluster with this `peer-compression`. It takes snapshots only on request."""

    class Cluster(Quorate):
        def start(self):
            self.admin_ports = machine.free_ports(NODES)
            super().start()

        def spawn(self, *command):
            super().spawn(
                *command, "--admin-bind", f"127.0.0.1:{self.admin_ports[len(self.processes)]}", "--snapshot-log-size-min", "16GiB",
                "--peer-compression", setting, "--snapshot-compression", "no" if setting == "no" else "yes",
            )  # fmt: skip

    return Cluster


def package_records(is_smoke):
    """Returns the records of this machine's package index, as tests/real does."""
    if is_smoke:
        return [b"Package: example-%d\nDescription: %s" % (number, b"an example " * 60) for number in range(1_000)]
    records = machine.output("apt-cache", "dumpavail").encode().split(b"\n\n")
    if len(records) < 1_000:
        raise Trouble("apt knows too few packages: run apt-get update")
    # Neighbours in the index resemble each other, which would flatter compression.
    random.Random(1).shuffle(records)
    return records


def send(system, pipelines):
    """Sends each list of requests to the leader, and waits for its replies."""
    with socket.create_connection(("127.0.0.1", system.ports[system.place(system.leader)]), PATIENCE_SECONDS) as connection:
        stream = connection.makefile("rb")
        for requests in pipelines:
            connection.sendall(b"".join(requests))
            if (replies := stream.read(len(OK) * len(requests))) != OK * len(requests):
                raise Trouble(f"a command failed: {replies.replace(OK, b'') or 'the connection was closed'}")


def leader_metrics(system):
    """Returns the leader's metrics, summed over their labels, once they include its snapshot."""

    def look():
        sums = {}
        with OPENER.open(f"http://127.0.0.1:{system.admin_ports[system.place(system.leader)]}/metrics", timeout=5) as page:
            for line in page.read().decode().splitlines():
                if line.startswith("quorate_"):
                    name = line.split()[0].partition("{")[0].removeprefix("quorate_")
                    sums[name] = sums.get(name, 0) + float(line.split()[-1])
        return sums["snapshot_last_bytes"] and sums

    return wait_until("a snapshot in the leader's metrics", look, seconds=PATIENCE_SECONDS)


def measure(system, values, passes, is_smoke):
    """Writes all values `passes` times, takes a snapshot, and returns the cells of a row."""
    pairs = [(b"package:%d" % number, value) for number, value in enumerate(values)]
    requests = [b"*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n" % (len(key), key, len(value), value) for key, value in pairs]
    pipelines = [requests[first : first + PIPELINE] for first in range(0, len(requests), PIPELINE)]
    pids, leader = [process.pid for process in system.processes], system.leader
    rates, cpu_before = [], sum(map(machine.cpu_seconds, pids))
    for _ in range(passes):
        began = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
            list(pool.map(lambda first: send(system, pipelines[first::CONNECTIONS]), range(CONNECTIONS)))
        rates.append(len(values) / (time.monotonic() - began))
    system.wait_until_settled()
    set_us = (sum(map(machine.cpu_seconds, pids)) - cpu_before) * 1e6 / (passes * len(values))
    if system.leader != leader:
        say("the leader has changed, so this row counts too few bytes on the wire")
    if not is_smoke:
        system.wait_until_quiet()
    pid = pids[system.place(system.leader)]
    cpu_before = machine.cpu_seconds(pid)
    send(system, [[b"SAVE\r\n"]])
    snapshot_ms = (machine.cpu_seconds(pid) - cpu_before) * 1e3
    metrics = leader_metrics(system)
    wire = metrics["peer_sent_bytes_total"] / (NODES - 1) / (passes * sum(len(key) + len(value) for key, value in pairs))
    snapshot_mb = metrics["snapshot_last_bytes"] / 1e6
    return f"{wire:.2f} | {statistics.median(rates):,.0f} | {set_us:.1f} | {snapshot_mb:.1f} | {snapshot_ms:.0f}"


def lines(folder, generator, is_smoke):
    records, passes, seconds = package_records(is_smoke), 1 if is_smoke else 5, 0.2 if is_smoke else 3
    yield from report.paragraph(
        f"The records are the {len(records):,} entries of apt's package index, {sum(map(len, records)) / 1e6:.1f} MB, in random order. The "
        f"random values have the same lengths. {CONNECTIONS} connections write them {passes} times to the leader of three nodes, in "
        f"pipelines of {PIPELINE}; the rate is the median. The wire column counts the bytes sent to one follower per byte of keys and "
        "values, without TCP's headers. Processor time is that of all nodes for a SET, and that of the leader for a snapshot."
    )
    yield "| values | compression | wire | SET/s | processor µs per SET | snapshot, MB | its processor ms |"
    yield "|---|---|---:|---:|---:|---:|---:|"
    for title, values in [("records", records), ("random", [os.urandom(len(record)) for record in records])]:
        for setting in ("no", "yes"):
            with works.started(cluster_with(setting), folder) as system:
                yield f"| {title} | {setting} | {measure(system, values, passes, is_smoke)} |"
    yield from ["", "| `peer-compression` on loopback | SET/s, 50 connections, 128 bytes |", "|---|---:|"]
    for setting in ("auto",) if is_smoke else ("no", "auto", "yes"):
        with works.started(cluster_with(setting), folder) as system:
            figures = works.generate(generator, "--target", system.leader, "--duration", seconds, "--warm-up", seconds / 3)
            yield f"| {setting} | {figures['throughput']:,.0f} |"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    Quorate.program, generator = machine.build(False)
    folder = machine.work_folder(options.dir)
    try:
        print(*report.origin(machine.describe(folder, ["quorate"], Quorate.program), "bench/run compression"), sep="\n")
        for line in lines(folder, generator, options.smoke):
            print(line, flush=True)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
