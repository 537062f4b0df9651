"""Counts in a loop with one client: `python probes.py NAME`. ../README.md describes the variables and the output."""

import itertools
import os
import queue
import select
import sys
import threading
import time
from collections.abc import Callable

ROUTE = os.environ["ROUTE"]
NODES = [(host, int(port)) for host, port in (address.split(":") for address in os.environ["ADDRESSES"].split(","))]
HOST, PORT = NODES[0]
# Does one round, and returns the counter if the round has one.
Round = Callable[[], object]


def redis_py() -> Round:
    import redis
    from redis.cluster import ClusterNode

    if ROUTE == "sentinel":
        retry = redis.retry.Retry(redis.backoff.ExponentialBackoff(), 10)
        client = redis.Sentinel(NODES).master_for("mymaster", socket_timeout=10, retry=retry)
    elif ROUTE == "cluster":
        client = redis.RedisCluster(startup_nodes=[ClusterNode(*node) for node in NODES])
    else:
        client = redis.Redis(HOST, PORT, socket_timeout=10)
    return lambda: client.incr("redis-py")


def celery() -> Round:
    """A round ends when a worker has run its jobs. A kill can lose the job in flight, so the wait has a limit."""
    from celery import Celery

    scheme = "sentinel" if ROUTE == "sentinel" else "redis"
    url = ";".join(f"{scheme}://{host}:{port}" for host, port in NODES)
    app = Celery(broker=url)
    app.conf.broker_transport_options = {"master_name": "mymaster", "ack_emulation": False}
    app.conf.broker_connection_max_retries = None
    app.conf.worker_enable_remote_control = False
    app.conf.worker_pool = "solo"
    numbers, seen = itertools.count(), set[int]()
    done = queue.Queue[int]()

    def finish(number: int) -> None:
        if number in seen:
            report("doubled", f"job {number} ran twice")
        seen.add(number)
        done.put(number)

    job = app.task(finish)
    is_ready = threading.Event()
    options = {"without_mingle": True, "without_gossip": True, "without_heartbeat": True, "quiet": True, "redirect_stdouts": False}
    worker = app.Worker(ready_callback=lambda _consumer: is_ready.set(), **options)
    threading.Thread(target=worker.start, daemon=True).start()
    is_ready.wait()

    def run_jobs() -> str:
        waiting = set(itertools.islice(numbers, 3))
        for number in waiting:
            job.delay(number)
        while waiting:
            waiting.discard(done.get(timeout=10))
        return ""

    return run_jobs


def glide() -> Round:
    from glide_sync import GlideClient, GlideClientConfiguration, GlideClusterClient, GlideClusterClientConfiguration, NodeAddress

    nodes = [NodeAddress(*node) for node in NODES]
    if ROUTE == "cluster":
        client = GlideClusterClient.create(GlideClusterClientConfiguration(nodes, request_timeout=10_000))
    else:
        client = GlideClient.create(GlideClientConfiguration([NodeAddress(HOST, PORT)], request_timeout=10_000))
    return lambda: client.incr("glide")


def report(kind: str, text: object) -> None:
    os.write(sys.stdout.fileno(), f"{kind} {time.time()} {text}\n".encode())


def main(name: str) -> None:
    do_round = {"redis-py": redis_py, "celery": celery, "glide": glide}[name]()
    while not select.select([sys.stdin], [], [], 0.02)[0]:
        try:
            report("ok", do_round())
        except Exception as error:
            report("error", repr(error))
    print("end", flush=True)
    # Celery's worker would hold the exit up.
    os._exit(0)


if __name__ == "__main__":
    main(sys.argv[1])
