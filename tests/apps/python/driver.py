"""Runs one role of an application: `python -m driver MODULE ROLE`."""

import importlib
import os
import sys
import time

import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry

URL = os.environ["REDIS_URL"]
JOBS = int(os.environ["JOBS"])
JOB_SECONDS = int(os.environ.get("JOB_MILLISECONDS", 5)) / 1000


def connect(**options):
    return redis.Redis.from_url(URL, socket_timeout=600, **options)


def connect_with_retries():
    """Repeats a command until the node is back. Logs each error, so that a retry hides none on a living node."""

    def log(error):
        print(repr(error), flush=True)
        return True

    return connect(retry=Retry(ConstantBackoff(0.2), -1, is_retryable=log))


def record(kind, job):
    with open(os.environ["JOURNAL"], "a") as journal:
        journal.write(f"{kind} {job} {os.environ['PORT']}\n")


def perform(job):
    record("begin", job)
    time.sleep(JOB_SECONDS)
    record("end", job)
    return job


def checks_result(job):
    """Selects jobs that are done before a busy worker loses its node. Later results may never be stored."""
    return job % 5 == 0 and job < JOBS // 4


def main(name, role):
    module = importlib.import_module(name)
    if role != "client":
        return getattr(module, role)()
    record("ready", 0)
    for line in sys.stdin:
        module.submit(int(line))


if __name__ == "__main__":
    main(*sys.argv[1:])
