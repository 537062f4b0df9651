"""Feeds jobs to an application while nodes die, and judges its journal."""

import collections
import contextlib
import os
import re
import signal
import subprocess
import time

from cluster import NODES, Cluster, Failure, info, wait_until

# Jobs arrive at this pace, so that a kill finds some at every stage.
JOB_INTERVAL_SECONDS = 0.004
# A job counts as dropped when no job has ended for this long. A slow job can only make that count too high.
DROPPED_AFTER_SECONDS = 5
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
        with contextlib.suppress(ProcessLookupError):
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
        # The node that was killed during each job's round.
        self.victims = {}
        # Jobs that a worker dropped with its connection, and that a client submitted again.
        self.resubmitted = set()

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
        runs = collections.Counter((event.kind, event.job) for event in self.events("begin", "end"))
        repeated = {job for (_, job), count in runs.items() if count > 1}
        cut_off = {event.job for event in self.events("begin") if event.node == self.victims[event.job]}
        if unexplained := repeated - cut_off - self.resubmitted:
            raise Failure(f"jobs {sorted(unexplained)} ran twice")
        if self.application.judge:
            self.application.judge(self.events("begin", "end", "granted"), job_count)
        summary = f"{job_count} jobs, {self.cluster.kills} kills"
        if self.application.worker:
            summary += f"; workers of killed nodes ran {len(cut_off)}, dropped {len(self.resubmitted)}, repeated {len(repeated)}"
        return summary

    def round(self, victim, jobs):
        """Kills the victim twice as the leader: while its worker waits, and while it works."""
        self.victims |= dict.fromkeys(jobs, victim)
        ready = len(self.events("ready"))
        self.clients = [self.start("client", node) for node in NODES if node != victim]
        self.start_workers()
        self.wait("the clients to start", lambda: len(self.events("ready")) == ready + len(self.clients))
        third = len(jobs) // 3

        self.cluster.elect(victim)
        self.kill(victim)
        if self.application.drops_max:
            self.workers.pop(victim).kill()
        self.feed(jobs[:third])
        if self.application.drops_max:
            self.wait_for_jobs(jobs[:third])
        self.cluster.start(victim)
        if self.application.worker:
            self.start_workers()
            self.wait_for_worker(victim)

        self.cluster.elect(victim)
        self.feed(jobs[third : 2 * third])
        if self.application.worker:
            self.wait_until_busy(victim, jobs[third : 2 * third])
        self.kill(victim)
        # This worker may reconnect or exit. The next round starts a new one.
        cut_off = self.workers.pop(victim) if self.application.drops_max else None
        self.feed(jobs[2 * third :])
        self.cluster.start(victim)
        if cut_off:
            self.resubmit_dropped(jobs[third : 2 * third])
        self.wait_for_jobs(jobs)
        if cut_off:
            cut_off.kill()
        for client in self.clients:
            client.finish()

    def kill(self, victim):
        if worker := self.workers.get(victim):
            worker.check()
            worker.was_cut_off = True
        self.cluster.kill(victim)

    def wait_until_busy(self, node, jobs):
        """Waits until the node's worker has begun one of the jobs, unless the other workers take them all."""

        def has_begun():
            return any(event.node == node and event.job in jobs for event in self.events("begin"))

        self.wait(f"a job at node {node}", lambda: has_begun() or not self.missing(jobs))

    def resubmit_dropped(self, jobs):
        """Submits the jobs again that the victim's worker had in hand. Fails if more are missing than it can hold."""
        limit = self.application.drops_max
        first_seen = {}

        def is_settled():
            since = first_seen.setdefault(len(self.events("end")), time.monotonic())
            is_quiet = time.monotonic() > since + DROPPED_AFTER_SECONDS
            return len(self.missing(jobs)) <= (limit if is_quiet else 0)

        self.wait(f"all but {limit} jobs to be done", is_settled)
        dropped = self.missing(jobs)
        self.resubmitted |= dropped
        self.feed(dropped)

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
        self.wait("every job to be done", lambda: not self.missing(jobs))

    def missing(self, jobs):
        return set(jobs) - {event.job for event in self.events("end")}

    def wait(self, what, condition):
        def checked():
            for program in [*self.clients, *self.workers.values()]:
                program.check()
            return condition()

        wait_until(what, checked)

    def events(self, *kinds):
        lines = map(str.split, self.journal.read_text().split("\n")[:-1])
        return [Event(kind, int(job), int(node)) for kind, job, node in lines if kind in kinds]
