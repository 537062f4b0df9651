"""A stream with a consumer group. A consumer that reconnects reads its pending entries first."""

import time

import redis

from driver import JOBS, URL, connect, perform

server = connect(decode_responses=True, protocol=2)


def prepare():
    server.xgroup_create("jobs", "workers", mkstream=True)


def submit(job):
    server.xadd("jobs", {"job": job})


def consume(position):
    for _, entries in server.xreadgroup("workers", URL, {"jobs": position}, block=200):
        for entry, fields in entries:
            perform(fields["job"])
            server.xack("jobs", "workers", entry)


def worker():
    while True:
        try:
            consume("0")
            consume(">")
        except redis.ConnectionError as error:
            print(repr(error), flush=True)
            time.sleep(0.1)


def verify():
    assert sorted(int(fields["job"]) for _, fields in server.xrange("jobs")) == list(range(JOBS))
    # The last acknowledgements follow the journal.
    while server.xpending("jobs", "workers")["pending"]:
        time.sleep(0.03)
    (group,) = server.xinfo_groups("jobs")
    assert (group["entries-read"], group["lag"]) == (JOBS, 0), group
