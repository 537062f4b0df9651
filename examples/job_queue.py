"""A job queue on a stream. It stores each job once, and loses none when a worker or a node dies.

    python job_queue.py 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 add order-17
    python job_queue.py 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 work worker-1

A job runs again if its worker dies before the acknowledgement, so make jobs safe to repeat.
"""

import sys
import time
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

STREAM, GROUP = "jobs", "workers"
# Another worker takes a job over after this time, so it must exceed your longest job.
CLAIM_MILLISECONDS = 30_000


def call(server: redis.Redis, *command: str | int) -> Any:
    """Sends a command until it has an answer. The command must be safe to repeat."""
    while True:
        try:
            return server.execute_command(*command)
        except (redis.ConnectionError, redis.TimeoutError) as error:
            print(error, file=sys.stderr)
        except redis.ResponseError as error:
            if not str(error).startswith(("NOQUORUM", "UNCERTAIN")):
                raise
        time.sleep(0.1)


def add(server: redis.Redis, order: str) -> None:
    # IDMP names the producer and the job. A repeated request returns the id of the first one.
    print(call(server, "XADD", STREAM, "IDMP", "shop", order, "*", "order", order))


def work(server: redis.Redis, worker: str) -> None:
    try:
        call(server, "XGROUP", "CREATE", STREAM, GROUP, 0, "MKSTREAM")
    except redis.ResponseError as error:
        if not str(error).startswith("BUSYGROUP"):
            raise
    options = ("COUNT", 1, "BLOCK", 2000, "CLAIM", CLAIM_MILLISECONDS)
    while True:
        for _, jobs in call(server, "XREADGROUP", "GROUP", GROUP, worker, *options, "STREAMS", STREAM, ">"):
            for job_id, job in jobs:
                print(f"shipping {job['order']}", flush=True)
                call(server, "XACKDEL", STREAM, GROUP, "ACKED", "IDS", 1, job_id)


if len(sys.argv) != 4:
    sys.exit(__doc__)
addresses, action, name = sys.argv[1:]
nodes = [(host, int(port)) for host, port in (address.split(":") for address in addresses.split(","))]
# Every node answers as a Sentinel, so this client finds another node when its own dies.
connection = {"socket_timeout": 10, "retry": Retry(NoBackoff(), 0)}
sentinel = redis.Sentinel(nodes, sentinel_kwargs=connection, protocol=2, decode_responses=True, **connection)
{"add": add, "work": work}[action](sentinel.master_for("mymaster"), name)
