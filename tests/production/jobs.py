"""The record of a queue's jobs, and queues that are used as Sidekiq uses them."""

import collections
import contextlib
import itertools
import random
import threading
import time
from collections.abc import Callable, Iterable, Iterator

from clients import Client, Failed, Worker
from nodes import Failure, wait_until
from zones import MIB, Node


class Ledger:
    """Each accepted job must run once. No worker acknowledges a job, so a pop with an unknown outcome may lose one."""

    def __init__(self) -> None:
        self.numbers = itertools.count()
        self.accepted: set[int] = set()
        self.refused: set[int] = set()
        self.done: list[int] = []
        self.uncertain_pop_count = 0

    @contextlib.contextmanager
    def pushing(self, count: int = 1) -> Iterator[list[int]]:
        jobs = [next(self.numbers) for _ in range(count)]
        try:
            yield jobs
        except Failed as failed:
            if not failed.may_take_effect:
                self.refused.update(jobs)
            raise
        self.accepted.update(jobs)

    @contextlib.contextmanager
    def popping(self) -> Iterator[None]:
        try:
            yield
        except Failed as failed:
            self.uncertain_pop_count += failed.may_take_effect
            raise

    def verify(self, name: str, pending: Iterable[int]) -> str:
        seen = collections.Counter([*self.done, *pending])
        lost = self.accepted - set(seen)
        doubled = [job for job, count in seen.items() if count > 1]
        summary = f"{len(self.done)} {name} jobs done, {len(lost)} lost in {self.uncertain_pop_count} uncertain pops"
        if len(lost) > self.uncertain_pop_count or doubled or self.refused & set(seen) or not self.done:
            raise Failure(f"{summary}; doubled: {doubled}; present although refused: {sorted(self.refused & set(seen))}")
        return summary


class Queues:
    """Sidekiq's commands. The keys have no hash tag, so each push and each pop can span shards."""

    # The balancer moves the high slots first. `queue:mailers` has such a slot, and the set `queues` a low one.
    KEYS = "queue:critical", "queue:default", "queue:mailers"
    PAYLOAD = "x" * 10_000
    # A script makes the backlog, so that the log and the links carry little.
    FILL = "for n = 2, #ARGV do redis.call('LPUSH', KEYS[1], ARGV[n] .. ' ' .. ARGV[1]) end"
    FILL_COUNT, FILL_BYTES_PER_SECOND = 100, 40 * MIB
    # The further workers that each node gets for a backlog, and their least rate together.
    HELPER_COUNT, JOBS_PER_SECOND_MIN = 2, 50

    def __init__(self, nodes: list[Node], backlog_bytes: int, report: Callable[[str], None]) -> None:
        self.backlog_bytes, self.report, self.ledger = backlog_bytes, report, Ledger()
        self.clients = {node: Client(node) for node in nodes}
        self.is_filling = threading.Event()
        self.steps: list[Callable[[Node], None]] = [self.enqueue, self.work]

    def enqueue(self, node: Node) -> None:
        # The workers are faster than the producers, so they catch up after a fault.
        time.sleep(random.uniform(0, 0.6))
        # The backlog grows in its own shard, because no other key is used with it.
        key = random.choice(self.KEYS[:-1] if self.is_filling.is_set() else self.KEYS)
        with self.ledger.pushing() as (job,):
            replies = self.clients[node].transact([["SADD", "queues", key], ["LPUSH", key, f"{job} {self.PAYLOAD}"]])
        if any(isinstance(it, Exception) for it in replies):
            raise Failure(f"a push got {replies}")

    def work(self, node: Node) -> None:
        if self.is_filling.is_set():
            return
        with self.ledger.popping():
            popped = self.clients[node].brpop(random.sample(self.KEYS, len(self.KEYS)), timeout=1)
        if popped:
            self.ledger.done.append(self.number_of(popped[1]))

    def number_of(self, job: bytes) -> int:
        number, _, payload = job.decode().partition(" ")
        if payload != self.PAYLOAD:
            raise Failure(f"job {number[:20]} is damaged")
        return int(number)

    def fill(self, node: Node) -> None:
        """Stops the workers, and grows the last queue to a backlog."""
        chunk_bytes = self.FILL_COUNT * len(self.PAYLOAD)
        self.is_filling.set()
        try:
            for _ in range(0, self.backlog_bytes, chunk_bytes):
                with self.ledger.pushing(self.FILL_COUNT) as jobs:
                    self.clients[node].eval(self.FILL, 1, self.KEYS[-1], self.PAYLOAD, *jobs)
                time.sleep(chunk_bytes / self.FILL_BYTES_PER_SECOND)
        finally:
            self.is_filling.clear()

    def drain(self, node: Node) -> None:
        """Adds workers until the backlog is gone. The producers go on."""
        helpers = [Worker(self.work, it, 0, self.report) for it in self.clients for _ in range(self.HELPER_COUNT)]
        for helper in helpers:
            helper.start()
        try:
            wait_until("the workers to drain the backlog", lambda: self.clients[node].llen(self.KEYS[-1]), lambda left: left == 0,
                       seconds=30 + self.backlog_bytes // len(self.PAYLOAD) // self.JOBS_PER_SECOND_MIN, pause_seconds=0.5)
        finally:
            for helper in helpers:
                helper.is_over.set()
            for helper in helpers:
                helper.join()

    def verify(self, node: Node) -> str:
        client = self.clients[node]
        pending = {key: client.lrange(key, 0, -1) for key in self.KEYS}
        if unlisted := [key for key, jobs in pending.items() if jobs and not client.sismember("queues", key)]:
            raise Failure(f"the set of queues lacks {unlisted}")
        return self.ledger.verify("Sidekiq", (self.number_of(job) for jobs in pending.values() for job in jobs))
