"""Feeds jobs to an application while nodes die, and judges its journal."""

import collections
import os
import re
import signal
import subprocess
import time

from cluster import NODES, Cluster, Failure, info, wait_until

# Jobs arrive at this pace, so that a kill finds some at every stage.
JOB_INTERVAL_SECONDS = 0.004
ERROR_LINE = re.compile(r"(?m)^.*(Error|ERROR|Exception|Traceback).*$")

Event = collections.namedtuple("Event", "kind job node")


class Program:
    """A client or worker process that is connected to one node."""

    def __init__(self, command, node, log):
        self.node = node
        self.log = log
        # True once its node was killed under it. Connection errors are expected from then on.
        self.was_cut_off = False
        environment = os.environ | {"PORT": str(node), "REDIS_URL": f"redis://127.0.0.1:{node}"}
        with open(log, "wb") as output:
            self.process = subprocess.Popen(
                command, env=environment, stdin=subprocess.PIPE, stdout=output, stderr=output, start_new_session=True
            )

    def send(self, job):
        self.check()
        self.process.stdin.write(b"%d\n" % job)
        self.process.stdin.flush()

    def finish(self):
        self.process.stdin.close()
        wait_until(f"{self.log.stem} to exit", lambda: self.process.poll() is not None)
        self.check()

    def kill(self):
        # The process is not reaped yet, so its group exists even if it has exited.
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def check(self):
        if self.process.poll():
            raise Failure(f"{self.log.stem} exited with code {self.process.returncode}")
        error = ERROR_LINE.search(self.log.read_text(errors="replace"))
        if error and not self.was_cut_off:
            raise Failure(f"{self.log.stem} logged: {error[0]}")


class Scenario:
    def __init__(self, application, folder):
        self.application = application
        self.folder = folder
        self.journal = folder / "journal"
        self.journal.touch()
        self.cluster = Cluster(folder)
        self.clients = []
        self.workers = {}
        # Jobs that may run again, because their worker lost its node before it could acknowledge them.
        self.repeatable = set()

    def run(self, job_count, round_count):
        """Returns a summary, or raises a Failure."""
        os.environ["JOBS"] = str(job_count)
        if self.application.has_data:
            self.start("prepare", NODES[0]).finish()
        for number, victim in enumerate(NODES[:round_count]):
            self.round(victim, range(number, job_count, round_count))
        if self.application.has_data:
            for program in [self.start("verify", node) for node in NODES]:
                program.finish()
        self.cluster.check()
        runs = collections.Counter(event.job for event in self.events("end"))
        repeated = {job for job, count in runs.items() if count > 1}
        if repeated - self.repeatable:
            raise Failure(f"jobs {sorted(repeated - self.repeatable)} ran twice")
        if self.application.judge:
            self.application.judge(self.events("begin", "end", "granted"), job_count)
        return f"{len(runs)} jobs, {self.cluster.kills} kills, {len(repeated)} repeated after a lost connection"

    def round(self, victim, jobs):
        """Kills the victim twice as the leader: while its worker waits, and while jobs flow."""
        ready = len(self.events("ready"))
        self.clients = [self.start("client", node) for node in NODES if node != victim]
        self.start_workers()
        self.wait("the clients to start", lambda: len(self.events("ready")) == ready + len(self.clients))
        third = len(jobs) // 3

        self.cluster.elect(victim)
        self.kill(victim)
        self.feed(jobs[:third])
        if not self.application.recovers_jobs:
            self.wait_for_jobs(jobs[:third])
        self.cluster.start(victim)
        if self.application.recovers_jobs:
            self.wait_for_worker(victim)

        self.cluster.elect(victim)
        self.feed(jobs[third : 2 * third])
        self.kill(victim)
        self.feed(jobs[2 * third :])
        self.cluster.start(victim)
        self.wait_for_jobs(jobs)
        for client in self.clients:
            client.finish()
        if victim in self.workers:
            self.repeatable |= {event.job for event in self.events("end") if event.node == victim}

    def kill(self, victim):
        worker = self.workers.get(victim)
        if worker:
            worker.check()
            worker.was_cut_off = True
        self.cluster.kill(victim)
        if worker and not self.application.recovers_jobs:
            self.workers.pop(victim).kill()

    def start(self, role, node):
        command = self.application.worker if role == "worker" else [*self.application.client, role]
        return Program(command, node, self.folder / f"{role}-{node}-after-{self.cluster.kills}-kills.log")

    def start_workers(self):
        missing = [node for node in NODES if self.application.worker and node not in self.workers]
        self.workers |= {node: self.start("worker", node) for node in missing}
        for node in missing:
            self.wait_for_worker(node)

    def wait_for_worker(self, node):
        def asks_for_jobs():
            if self.application.polls:
                return "cmdstat_evalsha" in info(node, "commandstats")
            return int(info(node, "clients").get("blocked_clients", 0)) > 0

        self.wait(f"the worker of node {node}", asks_for_jobs)

    def feed(self, jobs):
        for place, job in enumerate(jobs):
            self.clients[place % len(self.clients)].send(job)
            time.sleep(JOB_INTERVAL_SECONDS)

    def wait_for_jobs(self, jobs):
        self.wait("every job to be done", lambda: set(jobs) <= {event.job for event in self.events("end")})

    def wait(self, what, condition):
        def checked():
            for program in [*self.clients, *self.workers.values()]:
                program.check()
            return condition()

        wait_until(what, checked)

    def events(self, *kinds):
        lines = map(str.split, self.journal.read_text().split("\n")[:-1])
        return [Event(kind, int(job), int(node)) for kind, job, node in lines if kind in kinds]
