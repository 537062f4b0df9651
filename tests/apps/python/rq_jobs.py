"""RQ. A job whose BLMOVE got no reply stays in the intermediate queue, until maintenance retries it after a minute."""

import threading
import time

from rq import Queue, Retry, SimpleWorker

from driver import connect_with_retries, perform

queue = Queue(connection=connect_with_retries())


def submit(job):
    queue.enqueue(perform, job, retry=Retry(max=3))


def shorten_maintenance_lock():
    """A kill can leave RQ's lock without an owner. That delays maintenance by 15 minutes, too long for a test."""
    while True:
        queue.connection.expire(queue.registry_cleaning_key, 15, lt=True)
        time.sleep(5)


def worker():
    threading.Thread(target=shorten_maintenance_lock, daemon=True).start()
    # An idle worker wakes for maintenance 15 seconds before its time to live ends.
    SimpleWorker([queue], connection=queue.connection, maintenance_interval=5, worker_ttl=20).work()
