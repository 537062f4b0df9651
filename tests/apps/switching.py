"""Runs the manual's steps for switching, while a job queue is busy.

It runs each `sh` block as it stands. A line `<!-- test: … -->` names a step that the page describes only in prose.
"""

import itertools
import pathlib
import re
import subprocess
import time

from applications import HERE
from cluster import NODES, Cluster, ask
from nodes import Failure, Process, wait_until

PAGE = HERE.parents[1] / "docs/starting/coming-from-redis.md"
HEADING = "\n## Switch from Redis with Sentinel\n"
STEP = re.compile(r"^<!-- test: ([^\n]*) -->$|^```sh\n(.*?)^```$", re.MULTILINE | re.DOTALL)
REDIS, SENTINEL = 6379, 26379
# The jobs that must be added and done after each step.
JOBS_PER_STEP = 100


class JobQueue:
    """A producer and a worker. They log each added job as `wrote TIME ID`, and each finished one as `done ID`."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.logs = {role: folder / f"{role}.log" for role in ("producer", "worker")}
        self.processes: dict[str, Process] = {}

    def deploy(self, *sentinels: int) -> None:
        for role, log in self.logs.items():
            if role in self.processes:
                self.processes[role].end()
            self.processes[role] = Process(["node", HERE / "node/switch.js", role], log, {"SENTINEL_PORTS": ",".join(map(str, sentinels))})

    def await_jobs(self) -> None:
        """Waits until some more jobs have been added, and one of them is done."""
        before = len(self.added())
        wait_until("more jobs", lambda: len(self.added()) >= before + JOBS_PER_STEP, pause_seconds=0.1)
        wait_until("a new job to be done", lambda: self.done() & set(list(self.added())[before:]), pause_seconds=0.1)

    def longest_pause(self, since: float) -> float:
        times = list(self.added().values())
        return max(later - earlier for earlier, later in itertools.pairwise(times) if later >= since)

    def finish(self) -> int:
        """Stops the producer, and waits until every job that was acknowledged is done. Returns their number."""
        self.processes.pop("producer").end()
        wait_until("no job to be missing", lambda: len(self.added().keys() - self.done()), lambda missing: missing == 0, pause_seconds=0.1)
        return len(self.added())

    def added(self) -> dict[str, float]:
        return {job: float(moment) for moment, job in self.records("producer", "wrote")}

    def done(self) -> set[str]:
        return {job for (job,) in self.records("worker", "done")}

    def records(self, role: str, kind: str) -> list[list[str]]:
        if role in self.processes:
            self.processes[role].check(f"the {role}")
        whole_lines = self.logs[role].read_text(errors="replace").split("\n")[:-1]
        return [line.split()[1:] for line in whole_lines if line.startswith(f"{kind} ")]


def switch(folder: pathlib.Path) -> str:
    """Returns the number of jobs, and the longest pause of the producer at each switch."""
    cluster = Cluster(folder)
    start_redis(folder)
    queue = JobQueue(folder)
    queue.deploy(SENTINEL)
    queue.await_jobs()
    pauses, measured = [], None
    for step, script in STEP.findall(PAGE.read_text().split(HEADING)[1]):
        began = time.time()
        if step.startswith("measure "):
            measured = step.removeprefix("measure ")
            continue
        if step == "kill the leader":
            restart_leader(cluster)
        elif step == "list the nodes as Sentinels":
            queue.deploy(SENTINEL, *NODES)
        elif step:
            raise Failure(f"{PAGE.name} names an unknown step: {step}")
        else:
            run(script)
        queue.await_jobs()
        if measured:
            pauses.append(f"{measured} paused writes for {queue.longest_pause(began):.2f} s")
            measured = None
    wait_until("all nodes to stop", lambda: all(node.process and node.process.poll() is not None for node in cluster.nodes.values()))
    return ", ".join([f"{queue.finish()} jobs, none lost", *pauses])


def start_redis(folder: pathlib.Path) -> None:
    """Starts a Redis and its Sentinel. They end with the namespace."""
    Process(["redis-server", "--port", REDIS, "--bind", "127.0.0.1", "--repl-diskless-sync-delay", 0], folder / "redis.log")
    wait_until("Redis", lambda: ask(REDIS, "PING") == "+PONG")
    settings = folder / "sentinel.conf"
    settings.write_text(f"port {SENTINEL}\nbind 127.0.0.1\nsentinel monitor mymaster 127.0.0.1 {REDIS} 1\n")
    Process(["redis-server", settings, "--sentinel"], folder / "sentinel.log")
    wait_until("the Sentinel", lambda: ask(SENTINEL, "PING") == "+PONG")


def restart_leader(cluster: Cluster) -> None:
    leader = cluster.wait_for_leader()
    cluster.kill(leader)
    cluster.wait_for_leader()
    cluster.start(leader)


def run(script: str) -> None:
    command = ["sh", "-ec", f'quorate() {{ "$QUORATE" "$@"; }}\n{script}']
    outcome = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300)
    if outcome.returncode != 0:
        raise Failure(f"this block of {PAGE.name} failed:\n{script}{outcome.stdout}")
