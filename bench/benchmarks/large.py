"""Large collections, waiting clients and long scripts, beside Redis where it has a counterpart.

  bench/run large            about six minutes once all is built; needs 6 GiB of memory
  bench/run large --smoke    seconds, with a hundredth of the sizes

QUORATE and QUORATE_LOAD name programs that are built already. Run nothing else on the machine meanwhile.
"""

import argparse
import concurrent.futures
import contextlib
import resource
import shutil
import socket
import statistics
import time

from comparison import machine, report, works
from comparison.machine import Trouble, say
from comparison.systems import Quorate, Redis, info

ELEMENTS_A_COMMAND = 1_000
PATIENCE_SECONDS = 120
# Each command runs against a small and a large collection. Members and list elements have 20 bytes.
SCALED = {
    "ZADD": "ZADD zset:SIZE {member} members:{member}",
    "ZSCORE": "ZSCORE zset:SIZE members:{member}",
    "ZRANK": "ZRANK zset:SIZE members:{member}",
    "LSET in the middle": "LSET list:SIZE MIDDLE members:{member}",
}
QUEUES = [
    ("jobs a second from 50 LPUSH to 50 BRPOP connections", "BRPOP jobs 0.2", "yes"),
    ("the same with `confirm-blocking-pops no`", "BRPOP jobs 0.2", "no"),
    ("jobs a second from 50 LPUSH to 50 BLMOVE connections", "BLMOVE jobs taken RIGHT LEFT 0.2", "yes"),
]
# Commands that take long or free much, in the order in which they run.
HEAVY = {
    "ZUNIONSTORE of the sorted set of MEDIUM": "ZUNIONSTORE union 1 zset:MEDIUM",
    "LPOS through the list of LARGE": "LPOS list:LARGE members:LAST",
    "DEL of the sorted set of LARGE": "DEL zset:LARGE",
    "FLUSHALL with the list of LARGE": "FLUSHALL",
}


class Client:
    """A connection for commands whose reply is one line."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=PATIENCE_SECONDS)

    def send(self, command):
        self.socket.sendall(command.encode() + b"\r\n")

    def call(self, command):
        self.send(command)
        reply = self.socket.recv(4096).decode().strip()
        if reply[:1] not in ("+", ":"):
            raise Trouble(f"{command[:40]}: {reply or 'the connection was closed'}")
        return reply[1:]

    def median_ms(self, command, count):
        times = []
        for _ in range(count):
            began = time.perf_counter()
            self.call(command)
            times.append(time.perf_counter() - began)
        return statistics.median(times) * 1000

    def fill(self, kind, size):
        """Makes the list or the sorted set KIND:SIZE. Scores come in scattered order."""
        say(f"filling {kind}:{size}")
        for first in range(0, size, ELEMENTS_A_COMMAND):
            numbers = range(first, first + ELEMENTS_A_COMMAND)
            if kind == "list":
                self.call(f"RPUSH list:{size} " + " ".join(f"members:{n:012}" for n in numbers))
            else:
                self.call(f"ZADD zset:{size} " + " ".join(f"{n * 2654435761 % size} members:{n:012}" for n in numbers))


def leader_port(system):
    return system.ports[system.place(system.leader)]


def wait_until(what, condition):
    until = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        if time.monotonic() > until:
            raise Trouble(f"waited {PATIENCE_SECONDS} s in vain until {what}")
        time.sleep(0.05)


class Bench:
    """The measurements. Those beside Redis return their figures by row title."""

    def __init__(self, generator, is_smoke):
        self.generator = generator
        self.seconds = 0.2 if is_smoke else 2
        self.waiters, self.small, self.medium, self.large = (10**power // (100 if is_smoke else 1) for power in (4, 5, 6, 7))

    def load(self, system, command, size=1, pipeline=1):
        command = command.replace("SIZE", str(size)).replace("MIDDLE", str(size // 2))
        figures = works.generate(
            self.generator, "--target", system.leader, "--command", command, "--members", size, "--pipeline", pipeline,
            "--duration", self.seconds, "--warm-up", self.seconds / 10,
        )  # fmt: skip
        if figures["errors"]:
            raise Trouble(f"{command}: {figures['first_error']}")
        return figures

    def waiting(self, system):
        # Only the master of Redis lets clients pop.
        ports = system.ports if system.elects_leaders else [leader_port(system)]
        client = Client(leader_port(system))

        def resident_bytes():
            return sum(machine.resident_bytes(process.pid) for process in system.processes)

        def all_wait():
            return sum(int(info(port, "clients")["blocked_clients"]) for port in ports) == self.waiters

        before = resident_bytes()
        with contextlib.ExitStack() as sockets:
            for number in range(self.waiters):
                waiter = Client(ports[number % len(ports)])
                sockets.enter_context(waiter.socket)
                waiter.send("BRPOP awaited 0")
            wait_until("all clients wait", all_wait)
            pushes = self.waiters // 10
            return {
                f"{self.waiters:,} clients wait: bytes of all nodes for each": (resident_bytes() - before) / self.waiters,
                "meanwhile, a push that wakes none, ms": client.median_ms("LPUSH ignored job", pushes),
                "meanwhile, a push that wakes one, ms": client.median_ms("LPUSH awaited job", pushes),
            }

    def queues(self, system):
        client, rows = Client(leader_port(system)), {}

        def jobs_a_second(pop):
            with concurrent.futures.ThreadPoolExecutor() as pool:
                _, popped = pool.map(lambda command: self.load(system, command), ["LPUSH jobs {value}", pop])
            client.call("DEL jobs taken")
            return popped["throughput"]

        for title, pop, confirms in QUEUES:
            if isinstance(system, Quorate):
                client.call(f"CONFIG SET confirm-blocking-pops {confirms}")
            rows[title] = statistics.median(jobs_a_second(pop) for _ in range(3))
        return rows

    def handoff(self, system):
        """Measures a pop that really waits. The consumers in `queues` rarely do, because a backlog forms."""
        producer, consumer, rows = Client(leader_port(system)), Client(leader_port(system)), {}
        for title, confirms in [("from LPUSH to the reply of a waiting BRPOP, ms", "yes"), ("the same without confirmation, ms", "no")]:
            if isinstance(system, Quorate):
                producer.call(f"CONFIG SET confirm-blocking-pops {confirms}")
            times = []
            for _ in range(self.waiters // 20):
                consumer.send("BRPOP handoff 0")
                producer.call("SET after-the-wait 1")
                began = time.perf_counter()
                producer.call("LPUSH handoff job")
                consumer.socket.recv(4096)
                times.append(time.perf_counter() - began)
            rows[title] = statistics.median(times) * 1000
        return rows

    def script(self, system):
        loop = f"local sum = 0 for i = 1, {self.medium} do sum = sum + i end return sum"
        median_ms = Client(leader_port(system)).median_ms(f'EVAL "{loop}" 0', 9)
        return {f"EVAL of a loop of {self.medium:,} steps, ms": median_ms}

    def memory(self, system):
        client = Client(leader_port(system))
        client.call("HSET hash " + " ".join(f"name{n} members:{n:012}" for n in range(10)))
        client.call("SADD set " + " ".join(str(n) for n in range(1_000)))
        client.fill("zset", self.medium)
        client.fill("list", self.large)

        def usage(key):
            return int(client.call(f"MEMORY USAGE {key} SAMPLES 0"))

        return {
            "hash of 10 fields, bytes": usage("hash"),
            "set of 1,000 integers, bytes": usage("set"),
            f"sorted set of {self.medium:,} members, bytes each": usage(f"zset:{self.medium}") / self.medium,
            f"list of {self.large:,} elements, bytes each": usage(f"list:{self.large}") / self.large,
        }

    def scaling(self, system):
        """Returns the table of small against large collections. `memory` has made the large list."""
        client = Client(leader_port(system))
        for kind, size in [("list", self.small), ("zset", self.small), ("zset", self.large)]:
            client.fill(kind, size)
        lines = [f"| µs a command, pipeline 16 | {self.small:,} elements | {self.large:,} | |", "|---|---:|---:|---:|"]
        for title, command in SCALED.items():
            self.await_snapshots(system)
            small, large = (1e6 / self.load(system, command, size, 16)["throughput"] for size in (self.small, self.large))
            lines.append(f"| {title} | {small:.1f} | {large:.1f} | {large / small:.2f} × |")
        return lines

    def during_snapshot(self, system):
        """Returns the table of latencies without and with a snapshot at the leader."""
        titles, port = ["ZADD", "LSET in the middle"], leader_port(system)

        def tail_ms(title, with_snapshot):
            tails = []
            for _ in range(3):
                if with_snapshot and info(port, "persistence")["rdb_bgsave_in_progress"] == "0":
                    Client(port).call("BGSAVE SCHEDULE")
                tails.append(self.load(system, SCALED[title], self.large)["latency_us"]["p99.99"])
            return report.milliseconds(statistics.median(tails))

        self.await_snapshots(system)
        without, during = ([tail_ms(title, with_snapshot) for title in titles] for with_snapshot in (False, True))
        lines = [f"| p99.99 at {self.large:,} elements, ms | no snapshot | during one |", "|---|---:|---:|"]
        return lines + [f"| {' | '.join(row)} |" for row in zip(titles, without, during)]

    def heavy(self, system):
        """Returns the table of what long commands and deletions cost other clients."""
        port = leader_port(system)
        client, other = Client(port), Client(port)
        lines = ["| meanwhile | it takes, ms | EXISTS of another key: p99, ms | longest | elections |", "|---|---:|---:|---:|---:|"]
        self.await_snapshots(system)
        for title, command in ({"PING": "PING"} | HEAVY).items():
            for name, size in [("MEDIUM", self.medium), ("LARGE", self.large)]:
                title, command = title.replace(name, f"{size:,}"), command.replace(name, str(size))
            command = command.replace("LAST", f"{self.large - 1:012}")
            term, until, reads = int(info(port)["raft_term"]), time.monotonic() + self.seconds, []
            with concurrent.futures.ThreadPoolExecutor() as pool:
                took = pool.submit(client.median_ms, command, 1)
                while not reads or not took.done() or time.monotonic() < until:
                    reads.append(other.median_ms("EXISTS other", 1))
            reads.sort()
            cells = (report.milliseconds(ms * 1000) for ms in (took.result(), reads[len(reads) * 99 // 100], reads[-1]))
            lines.append(f"| {title} | {' | '.join(cells)} | {int(info(port)['raft_term']) - term} |")
        return lines

    @staticmethod
    def await_snapshots(system):
        def are_written():
            return all(info(port, "persistence")["rdb_bgsave_in_progress"] == "0" for port in system.ports)

        wait_until("no snapshot is written", are_written)

    def beside(self, system):
        say(f"measuring {system.label}")
        return self.waiting(system) | self.handoff(system) | self.queues(system) | self.script(system) | self.memory(system)

    def tables(self, folder):
        with works.started(Redis, folder) as redis:
            Client(leader_port(redis)).call(f"CONFIG SET maxclients {self.waiters + 200}")
            theirs = self.beside(redis)
        with works.started(Quorate, folder) as quorate:
            lines = ["| | Quorate | Redis |", "|---|---:|---:|"]
            for title, ours in self.beside(quorate).items():
                cells = (f"{value:,.0f}" if value >= 100 else f"{value:.3g}" for value in (ours, theirs[title]))
                lines.append(f"| {title} | {' | '.join(cells)} |")
            yield lines
            yield self.scaling(quorate)
            yield self.during_snapshot(quorate)
            yield self.heavy(quorate)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    Quorate.program, generator = machine.build(False)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    bench, folder = Bench(generator, options.smoke), machine.work_folder(options.dir)
    try:
        origin = report.origin(machine.describe(folder, ["quorate", "redis"], Quorate.program), "bench/run large")
        method = report.paragraph(
            f"Three nodes each. A load is 50 connections to the leader for {bench.seconds:g} s; percentiles and job rates are medians of "
            "three loads. Elements have 20 bytes. Sizes of values are what `MEMORY USAGE` counts; the memory of waiting clients is the "
            "growth of the resident sets. The row for PING shows the machine's own stalls. Redis has no confirmation of pops, so its "
            "pairs of rows measure the same thing twice."
        )
        print(*origin, *method, sep="\n")
        for table in bench.tables(folder):
            print(*table, "", sep="\n", flush=True)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
