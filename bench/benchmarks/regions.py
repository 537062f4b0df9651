"""Loses a region in three setups, and measures the latency before, the pause, and the lost writes.

  bench/run regions            three trials; rewrites the table of bench/pages/regions.md
  bench/run regions --smoke    one trial with few keys

One client increments a counter at the leader. Then its region's links go silent, and its processes are killed.
QUORATE and QUORATE_BED name programs that are built already.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import itertools
import random
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from bed import Bed
from comparison import machine, pages, report, steal
from nodes import Connection, Failure, Node, await_leader, encoded, serve_command, wait_until

PAGE = "bench/pages/regions.md"
NEAR_MS, FAR_MS, VALUE_BYTES = 1.5, 80, 100
# The region of each node, and the number of founders.
SETUPS = {
    "Five voters": (["east", "east", "west", "west", "north"], 5),
    "Standby": (["east"] * 3 + ["west"] * 3, 3),
    "Archive": (["east"] * 3, 3),
}
LATENCY, LOST, PAUSE, PLANNED = ROWS = ["A write, ms", "Lost writes", "Pause after the loss, s", "Pause of a switchover, s"]


def at(port: int) -> str:
    return f"127.0.0.1:{port}"


class Trial:
    def __init__(self, program: Path, folder: Path, setup: str) -> None:
        self.program, self.folder, self.setup, self.bed = program, folder, setup, Bed()
        self.regions, self.founder_count = SETUPS[setup]
        self.peer_ports = [self.bed.free_port() for _ in self.regions]
        self.proxies = [self.bed.proxy(port) for port in self.peer_ports]
        self.nodes: list[Node] = []

    def close(self) -> None:
        for node in self.nodes:
            node.kill()
        self.bed.close()

    def tool(self, *words: object) -> None:
        result = subprocess.run([self.program, *map(str, words)], capture_output=True, text=True, timeout=300)
        if result.returncode != 0:
            raise Failure(f"quorate {words[0]} failed: {result.stderr.strip()}")

    def add_node(self, command: list[object], port: int) -> Node:
        self.nodes.append(node := Node(f"node at {port}", command, self.folder / f"{port}.log", port))
        node.start()
        return node

    def start(self) -> None:
        (self.folder / "archive").mkdir()
        for (one, own), (other, theirs) in itertools.combinations(zip(self.proxies, self.regions, strict=True), 2):
            self.bed.link([one], [other], round_trip_ms=NEAR_MS if own == theirs else FAR_MS)
        founders = [it.port for it in self.proxies[:self.founder_count]]
        for place, region in enumerate(self.regions):
            port, data = self.bed.free_port(), self.folder / str(place)
            command = serve_command(self.program, place + 1, port, founders, data)
            if place >= self.founder_count:
                command = [self.program, "serve", "--bind", at(port), "--data-dir", data, "--join", at(self.nodes[0].port)]
            flag = {"Standby": f"--region={region}", "Archive": f"--archive={self.folder}/archive"}.get(self.setup, f"--zone={region}")
            node = self.add_node([*command, flag, "--peer-bind", at(self.peer_ports[place]),
                                  "--advertise-peer", at(self.proxies[place].port)], port)
            assert node.process
            self.bed.set_process(self.proxies[place], node.process.pid)
        for node in self.nodes:
            await_reply(node, "DBSIZE")
        self.tool("transfer", 1, "--cluster", at(self.nodes[0].port))

    def fill(self, key_count: int) -> None:
        with contextlib.closing(Connection(self.nodes[0].port)) as client:
            for first in range(0, key_count, 1000):
                client.call("MSET", *(word for key in range(first, first + 1000) for word in (key, random.randbytes(VALUE_BYTES))))

    def count_during(self, work: Callable[[], None]) -> list[float]:
        """Returns the time of each acknowledged increment. It ends with the work, or with the connection."""
        times, request = [], encoded("INCR", "count")
        with contextlib.closing(Connection(await_leader(self.nodes).port)) as client, concurrent.futures.ThreadPoolExecutor() as pool:
            client.call("DEL", "count")
            working = pool.submit(work)
            with contextlib.suppress(OSError):
                while not working.done():
                    began = time.monotonic()
                    client.ask(request)
                    times.append(time.monotonic() - began)
            working.result()
        return times

    def switch_over_and_back(self) -> None:
        for region in "west", "east":
            self.tool("status", "--wait", "standby", "--cluster", at(self.nodes[0].port))
            self.tool("switchover", region, "--cluster", at(self.nodes[0].port))

    def lose_east(self) -> None:
        # The archive uploads in periods, so the moment must vary.
        time.sleep(random.uniform(4, 6))
        count = self.regions.count("east")
        self.bed.link(self.proxies[:count], self.proxies[count:], is_silent=True)
        for node in self.nodes[:count]:
            node.kill()

    def recover(self) -> Node:
        if self.setup == "Standby":
            self.tool("failover", "west", "--yes", "--cluster", at(self.nodes[-1].port))
        if self.setup == "Archive":
            flags = ["--data-dir", self.folder / "restored", "--bind", at(port := self.bed.free_port())]
            self.tool("restore", "--from", self.folder / "archive", *flags)
            self.add_node([self.program, "serve", *flags], port)
        return self.nodes[-1]

    def measure(self, key_count: int) -> dict[str, float]:
        self.start()
        self.fill(key_count)
        figures = {PLANNED: max(self.count_during(self.switch_over_and_back))} if self.setup == "Standby" else {}
        times, lost_at = self.count_during(self.lose_east), time.monotonic()
        kept_count = await_reply(self.recover(), "INCRBY", "count", "0")
        figures[PAUSE] = time.monotonic() - lost_at
        return figures | {LATENCY: 1000 * statistics.median(times), LOST: max(len(times) - kept_count, 0)}


def run_trial(program: Path, folder: str, setup: str, key_count: int) -> dict[str, float]:
    with tempfile.TemporaryDirectory(dir=folder) as own, contextlib.closing(Trial(program, Path(own), setup)) as trial:
        figures = trial.measure(key_count)
    # A repeat must not hide this.
    if setup == "Five voters" and figures[LOST]:
        raise Failure(f"five voters have lost {figures[LOST]} acknowledged writes")
    return figures


def await_reply(node: Node, *words: str) -> int:
    return int(wait_until(f"a number from the {node}", lambda: node.ask(*words), lambda it: it.startswith(":"), seconds=120)[1:])


def cell(values: list[float]) -> str:
    return f"{statistics.median(values):.3g} ({min(values):.3g}–{max(values):.3g})" if any(values) else "0" * bool(values)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--smoke", action="store_true", help="one trial with few keys, which writes no page")
    is_smoke = parser.parse_args().smoke
    trial_count, key_count = (1, 1000) if is_smoke else (3, 500_000)
    program, folder = machine.build_quorate(), machine.work_folder(None)
    figures = collections.defaultdict[tuple[str, str], list[float]](list)
    try:
        described = machine.describe(folder, [], program)
        for setup in list(SETUPS) * trial_count:
            machine.say(setup)
            for row, value in steal.turn(run_trial, program, folder, setup, key_count).items():
                figures[row, setup].append(value)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    table = [["median (range)", *SETUPS], ["---"] + ["---:"] * len(SETUPS)]
    table += [[row, *(cell(figures[row, it]) for it in SETUPS)] for row in ROWS]
    method = (
        f"A round trip took {NEAR_MS} ms within a region, and {FAR_MS} ms between two. There were {key_count:,} keys of {VALUE_BYTES} "
        f"bytes, one writing client, and {trial_count} trials. The operator acted at once. The archive was a local directory, and its "
        "restore made one node; only that pause grows with the data."
    )
    lines = [*(f"| {' | '.join(row)} |" for row in table), "", *report.origin(described, "bench/run regions"), *report.paragraph(method)]
    print(*lines, sep="\n")
    if not is_smoke:
        pages.replace_parts(machine.ROOT / PAGE, {"regions": lines})
