"""Dramatiq."""

import dramatiq
from dramatiq.brokers.redis import RedisBroker

from driver import connect, perform

dramatiq.set_broker(RedisBroker(client=connect()))


@dramatiq.actor
def task(job):
    perform(job)


def submit(job):
    task.send(job)
