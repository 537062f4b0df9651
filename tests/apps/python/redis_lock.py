"""Each job runs under redis-py's Lock."""

from driver import connect, perform

server = connect()


def submit(job):
    with server.lock("lock", timeout=600, sleep=0.002) as lock:
        lock.extend(1)
        perform(job)
