"""RQ."""

from rq import Queue, SimpleWorker

from driver import connect, perform

queue = Queue(connection=connect())


def submit(job):
    queue.enqueue(perform, job)


def worker():
    SimpleWorker([queue], connection=queue.connection).work()
