"""Dramatiq."""

import logging
import os

import dramatiq
from dramatiq.brokers.redis import RedisBroker

from driver import connect, perform


class ExitWorker(logging.Handler):
    """Ends a worker after a failed fetch. Dramatiq returns the jobs of that fetch only when the worker is dead."""

    def emit(self, record):
        os._exit(1)


logging.getLogger("dramatiq.worker").addHandler(ExitWorker(logging.CRITICAL))
# The client must not retry, or the worker would not notice a failed fetch.
dramatiq.set_broker(RedisBroker(client=connect(), heartbeat_timeout=15_000, maintenance_chance=100_000))


@dramatiq.actor
def task(job):
    perform(job)


def submit(job):
    task.send(job)
