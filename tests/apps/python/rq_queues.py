"""RQ on the queues that QUEUES names. Unlike rq_jobs.py, it repeats no command."""

import os

from driver import connect, perform
from rq import Queue, SimpleWorker

connection = connect()
queues = [Queue(name, connection=connection) for name in os.environ["QUEUES"].split()]


def submit(job: int) -> None:
    queues[job % len(queues)].enqueue(perform, job)


def worker() -> None:
    SimpleWorker(queues, connection=connection).work()
