"""Runs workers that share queues through three shards. The names are random, because they decide the shard of each queue."""

import os
import random
import time
from pathlib import Path

from applications import SIDEKIQ, python
from cluster import NODES, info
from journal import Journal
from nodes import Failure, Node, serve_command, wait_until
from scenario import Program
from suites import start_loopback
from turnover import PEER, change_shards, shard_flags

QUEUE_APPLICATIONS = ["rq", "sidekiq"]
# The sets of a round run side by side.
ROUNDS, SETS_PER_ROUND = 4, 5
JOBS_PER_QUEUE = 10
# Twice the default of request-timeout, after which a command that cannot gather its keys fails.
IDLE_SECONDS = 10


def run_with_random_queues(name: str, folder: Path) -> str:
    seed = int(os.environ.get("SEED", random.randrange(10**9)))
    dice, trial = random.Random(seed), Trial(name, folder)
    try:
        for _ in range(ROUNDS):
            trial.run_round([queues for _ in range(SETS_PER_ROUND) for queues in draw_set(dice)])
    except Failure as failure:
        raise Failure(f"{failure} (SEED={seed})") from failure
    return f"{ROUNDS * SETS_PER_ROUND} sets of queues, {trial.job_count} jobs (SEED={seed})"


def draw_set(dice: random.Random) -> list[list[str]]:
    """Returns the queues of each worker of a set, in the order of their priority."""
    shared = [f"shared-{dice.getrandbits(32):x}" for _ in range(dice.randint(1, 2))]
    return [dice.sample([f"own-{dice.getrandbits(32):x}", *shared], len(shared) + 1) for _ in range(dice.randint(2, 3))]


def start_shards(folder: Path) -> list[Node]:
    """Starts shards of one node each."""
    start_loopback()
    nodes = []
    for port in NODES:
        flags = ["--peer-bind", f"127.0.0.1:{port + PEER}", "--wal-segment-size", "18MiB"]
        flags += shard_flags(port, None if port == NODES[0] else NODES[0])
        command = serve_command(os.environ["QUORATE"], 1, port, [port + PEER], folder / f"data-{port}", *flags)
        nodes.append(Node(f"node {port}", command, folder / f"node-{port}.log", port))
        nodes[-1].start()
    for port in NODES[1:]:
        change_shards(NODES[:1], "ADD", f"127.0.0.1:{port + PEER}")
    wait_until("the shards to rest", lambda: all(info(port, "status").get("shards_resting") == "1" for port in NODES))
    return nodes


class Trial:
    def __init__(self, name: str, folder: Path) -> None:
        self.name, self.folder = name, folder
        self.journal = Journal(folder)
        self.nodes = start_shards(folder)
        self.programs: list[Program] = []
        self.job_count = 0

    def run_round(self, workers: list[list[str]]) -> None:
        for queues in workers:
            self.start("worker", queues)
        queues = sorted({queue for queues in workers for queue in queues})
        client = self.start("client", queues)
        self.await_workers(len(workers))
        # The idle time is part of the workload.
        time.sleep(IDLE_SECONDS)
        jobs = range(self.job_count, self.job_count + JOBS_PER_QUEUE * len(queues))
        self.job_count = jobs.stop
        for job in jobs:
            client.send(job)
        client.finish()

        def are_done() -> bool:
            self.check()
            return not self.journal.missing(jobs)

        wait_until("all jobs", are_done, pause_seconds=0.25)
        self.await_workers(len(workers))
        if repeated := self.journal.repeated():
            raise Failure(f"job {min(repeated)} ran twice")
        while self.programs:
            self.programs.pop().kill()
        self.await_workers(0)

    def start(self, role: str, queues: list[str]) -> Program:
        if self.name == "rq":
            command = [*python("rq_queues"), role]
        elif role == "worker":
            command = ["sidekiq", "-c", "1", "-r", SIDEKIQ, *(f"--queue={queue}" for queue in queues)]
        else:
            command = ["ruby", SIDEKIQ]
        number = len(self.programs)
        variables = [f"QUEUES={' '.join(queues)}", f"JOBS={JOBS_PER_QUEUE * len(queues)}"]
        log = self.folder / f"{role}-{self.job_count}-{number}.log"
        self.programs.append(Program(["env", *variables, *command], NODES[number % len(NODES)], log))
        return self.programs[-1]

    def await_workers(self, count: int) -> None:
        def count_waiting() -> int:
            self.check()
            return sum(int(info(port, "clients")["blocked_clients"]) for port in NODES)

        wait_until(f"{count} waiting workers", count_waiting, lambda it: it == count, pause_seconds=0.25)

    def check(self) -> None:
        for node in self.nodes:
            node.check()
        for program in self.programs:
            program.check()
