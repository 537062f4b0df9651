"""Counts the jobs that one worker loses from a backlog when its server is killed: first Redis, then a node."""

import os
import time

from cluster import NODES, Cluster, ask
from journal import Journal
from nodes import Process, wait_until
from scenario import Program

JOB_COUNT = 1000
KILL_COUNT = 20
REDIS_PORT = 7000
# A lost job leaves no trace to wait for. It counts as lost when the queue has been empty for this long.
QUIET_SECONDS = 5


class Redis:
    """One Redis that syncs every write."""

    def __init__(self, folder):
        self.folder = folder
        self.start(REDIS_PORT)

    def start(self, port):
        command = f"redis-server --bind 127.0.0.1 --port {port} --appendonly yes --appendfsync always --dir"
        self.process = Process([*command.split(), self.folder], self.folder / "redis.log")
        wait_until("Redis to serve", lambda: ask(port, "DBSIZE").startswith(":"))

    def kill(self, _port):
        self.process.end()


def compare(application, folder):
    """Returns a summary."""
    cluster = Cluster(folder)
    with_redis = count_losses(application, Redis(folder), REDIS_PORT, folder / "redis")
    with_quorate = count_losses(application, cluster, NODES[0], folder / "quorate")
    return f"{JOB_COUNT} jobs; Redis: {with_redis}; Quorate: {with_quorate}"


def count_losses(application, server, port, folder):
    folder.mkdir()
    journal = Journal(folder)
    # With JOBS=0 the client waits for no result, so it can finish before the worker starts.
    os.environ.update(JOURNAL=str(journal.path), JOBS="0")
    client = Program([*application.client, "client"], port, folder / "client.log")
    for job in range(JOB_COUNT):
        client.send(job)
    client.finish()
    worker = Program(application.worker, port, folder / "worker.log")

    def is_drained():
        if worker.has_exited():
            worker.kill()
            worker.start()
        return application.is_drained(port)

    kills = 0
    while kills < KILL_COUNT:
        goal = len(journal.events("end")) + 10
        wait_until("the worker to do jobs", lambda: is_drained() or len(journal.events("end")) >= goal)
        if is_drained():
            break
        # Otherwise the kill would always follow the server's reply to the question above.
        time.sleep(0.01 + kills * 0.001)
        server.kill(port)
        kills += 1
        # The worker notices the outage, and records a job that was on its way.
        time.sleep(0.5)
        if application.drops_received_job:
            # Each failed acknowledgement costs Celery a prefetch slot, until it takes no more jobs.
            worker.kill()
        journal.record("node-restarts", port)
        server.start(port)
    wait_until("an empty queue", is_drained)
    time.sleep(QUIET_SECONDS)
    worker.kill()
    lost = journal.missing(range(JOB_COUNT))
    summary = f"{kills} kills, {len(journal.repeated())} repeated, {len(lost)} lost"
    if application.drops_received_job:
        summary += f" ({len(lost & journal.held_at_kills())} after the worker had received them)"
    return summary
