"""Feeds jobs to an application while nodes die, and judges its journal."""

import concurrent.futures
import contextlib
import os
import re
import signal
import subprocess
import time

from cluster import NODES, Cluster, ask, info
from journal import Journal
from nodes import Failure, wait_until
from relayed import RelayingCluster

# Jobs arrive at this pace, so that a kill finds some at every stage.
JOB_INTERVAL_SECONDS = 0.004
ERROR_LINE = re.compile(r"(?m)^.*(Error|ERROR|Exception|Traceback).*$")


class Program:
    """A client or worker process that is connected to one node."""

    def __init__(self, command, node, log):
        self.command = command
        self.node = node
        self.log = log
        # True once its node was killed under it. Connection errors are expected from then on.
        self.was_cut_off = False
        self.start()

    def start(self):
        environment = os.environ | {"PORT": str(self.node), "REDIS_URL": f"redis://127.0.0.1:{self.node}/0"}
        with open(self.log, "ab") as output:
            self.process = subprocess.Popen(
                self.command, env=environment, stdin=subprocess.PIPE, stdout=output, stderr=output, start_new_session=True
            )

    def has_exited(self):
        return self.process.poll() is not None

    def send(self, job):
        self.check()
        self.process.stdin.write(b"%d\n" % job)
        self.process.stdin.flush()

    def finish(self):
        self.process.stdin.close()
        wait_until(f"{self.log.stem} to exit", self.has_exited)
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
    def __init__(self, application, folder, kills_busy_workers, is_relayed=False):
        self.application = application
        self.folder = folder
        self.kills_busy_workers = kills_busy_workers
        self.journal = Journal(folder)
        self.cluster = RelayingCluster(folder) if is_relayed else Cluster(folder)
        self.clients = []
        self.workers = {}
        # The node that was killed during each job's round.
        self.victims = {}
        # Kills after which jobs were left of a batch that the node's worker had been working on.
        self.busy_kills = 0

    def run(self, job_count, round_count):
        """Returns a summary, or raises a Failure."""
        os.environ["JOBS"] = str(job_count)
        if self.application.has_data:
            with self.at_rest():
                self.start("prepare", NODES[0]).finish()
        for number, victim in enumerate(NODES[:round_count]):
            self.round(victim, range(number, job_count, round_count))
        if self.application.has_data:
            with self.at_rest():
                for program in [self.start("verify", node) for node in NODES]:
                    program.finish()
        self.cluster.check()
        return self.judge(job_count) + self.cluster.summary()

    def at_rest(self):
        must_rest = self.application.asks_all_nodes and isinstance(self.cluster, RelayingCluster)
        return self.cluster.turnover.at_rest() if must_rest else contextlib.nullcontext()

    def judge(self, job_count):
        repeated = self.journal.repeated()
        for job, nodes in repeated.items():
            if not self.application.redelivers or sum(node != self.victims[job] for node in nodes) > 1:
                raise Failure(f"job {job} ran more than once, at nodes {nodes}")
        if self.application.judge:
            self.application.judge(self.journal.events("begin", "end", "granted"), job_count)
        dropped = self.journal.missing(range(job_count))
        summary = f"{job_count - len(dropped)} of {job_count} jobs done, {self.cluster.kills} kills"
        if self.application.worker:
            self.journal.check_no_overlap()
            summary += f" ({self.busy_kills} under a busy worker), {len(repeated)} repeated"
        if dropped:
            summary += f"; the library received and dropped jobs {sorted(dropped)}"
        return summary

    def round(self, victim, jobs):
        """Kills the victim twice as the leader: while its worker waits, and while it works."""
        self.victims |= dict.fromkeys(jobs, victim)
        ready = len(self.journal.events("ready"))
        self.clients = [self.start("client", node) for node in NODES if node != victim]
        self.start_workers()
        self.wait("the clients to start", lambda: len(self.journal.events("ready")) == ready + len(self.clients))
        third = len(jobs) // 3
        self.kill_while_waiting(victim, jobs[:third])
        if self.kills_busy_workers:
            self.kill_while_busy(victim, jobs[third:])
        else:
            self.kill_while_waiting(victim, jobs[third:])
        self.wait_for_jobs(jobs)
        if self.application.dies_with_node:
            # The next round starts a new worker, which must log no error.
            self.kill_worker(victim)
        for client in self.clients:
            client.finish()

    def kill_while_waiting(self, victim, jobs):
        self.cluster.elect(victim)
        self.kill(victim)
        if self.application.dies_with_node:
            self.kill_worker(victim)
        self.feed(jobs)
        if self.application.dies_with_node:
            self.wait_for_jobs(jobs)
        self.cluster.start(victim)
        if self.application.worker:
            self.start_workers()
            self.wait_for_worker(victim)

    def kill_while_busy(self, victim, jobs):
        def has_begun():
            return any(event.node == victim and event.job in jobs for event in self.journal.events("begin"))

        self.cluster.elect(victim)
        half = len(jobs) // 2
        self.feed(jobs[:half])
        with concurrent.futures.ThreadPoolExecutor() as pool:
            feeding = pool.submit(self.feed, jobs[half:])
            if self.application.worker:
                self.wait(f"a job at node {victim}", lambda: has_begun() or not self.journal.missing(jobs))
            self.kill(victim)
            self.busy_kills += bool(has_begun() and self.journal.missing(jobs))
            feeding.result()
        self.cluster.wait_for_leader()
        self.journal.record("node-restarts", victim)
        self.cluster.start(victim)

    def kill(self, victim):
        if worker := self.workers.get(victim):
            worker.check()
            worker.was_cut_off = True
        self.cluster.kill(victim)

    def kill_worker(self, node):
        self.workers.pop(node).kill()
        self.journal.record("worker-gone", node)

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
                return re.search(f"laddr=127.0.0.1:{node} .* cmd=evalsha ", ask(node, "CLIENT LIST"))
            return int(info(node, "clients").get("blocked_clients", 0)) > 0

        self.wait(f"the worker of node {node}", asks_for_jobs)

    def feed(self, jobs):
        for place, job in enumerate(jobs):
            self.clients[place % len(self.clients)].send(job)
            time.sleep(JOB_INTERVAL_SECONDS)

    def wait_for_jobs(self, jobs):
        """Waits for an empty queue too, so that the journal has the runs that the library repeats."""

        def owed():
            excused = self.journal.held_at_kills() if self.application.drops_received_job else set()
            return self.journal.missing(jobs) - excused

        try:
            self.wait("every job to be done", lambda: self.application.is_drained(self.clients[0].node) and not owed())
        except Failure as failure:
            raise Failure(f"{failure}; {len(owed())} jobs are missing: {sorted(owed())[:10]}") from None

    def wait(self, what, condition):
        def checked():
            for program in [*self.clients, *self.workers.values()]:
                if not (program.was_cut_off and self.application.is_supervised):
                    program.check()
                elif program.has_exited():
                    self.kill_worker(program.node)
                    self.workers[program.node] = self.start("worker", program.node)
            return condition()

        wait_until(what, checked)
