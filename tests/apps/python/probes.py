"""Writes in a loop with one client: `python probes.py NAME`. ../pauses.py runs it."""

import os
import sys
import threading
import time
from collections.abc import Callable

HOST = "127.0.0.1"
PORTS = [int(port) for port in os.environ["PORTS"].split(",")]
SENTINEL_PORTS = [int(port) for port in os.environ["SENTINEL_PORTS"].split(",")]
Write = Callable[[], object]


def plain() -> Write:
    import redis

    client = redis.Redis(HOST, PORTS[0])
    return lambda: client.incr("probe")


def sentinel() -> Write:
    import redis

    client = redis.Sentinel([(HOST, port) for port in SENTINEL_PORTS]).master_for("mymaster")
    return lambda: client.incr("probe")


def cluster() -> Write:
    from redis.cluster import ClusterNode, RedisCluster

    client = RedisCluster(startup_nodes=[ClusterNode(HOST, port) for port in PORTS])
    return lambda: client.incr("probe")


def celery() -> Write:
    """Counts a write when a worker has run a job. The kill can lose the job in flight, so the wait for it is short."""
    from celery import Celery

    app = Celery(broker=";".join(f"sentinel://{HOST}:{port}" for port in SENTINEL_PORTS))
    app.conf.broker_transport_options = {"master_name": "mymaster"}
    done = threading.Event()

    def finish() -> None:
        done.set()

    job = app.task(finish)
    worker = app.Worker(pool="solo", without_mingle=True, without_gossip=True, quiet=True, redirect_stdouts=False)
    threading.Thread(target=worker.start, daemon=True).start()

    def write() -> None:
        job.delay()
        if not done.wait(0.1):
            raise TimeoutError("no job was run")
        done.clear()

    return write


def glide() -> Write:
    from glide_sync import GlideClient, GlideClientConfiguration, NodeAddress, NodeDiscoveryMode

    # The third node never leads at the start, and is never killed.
    follower = [NodeAddress(HOST, PORTS[2])]
    client = GlideClient.create(GlideClientConfiguration(follower, node_discovery_mode=NodeDiscoveryMode.STATIC))
    return lambda: client.incr("probe")


def glide_cluster() -> Write:
    from glide_sync import GlideClusterClient, GlideClusterClientConfiguration, NodeAddress

    client = GlideClusterClient.create(GlideClusterClientConfiguration([NodeAddress(HOST, port) for port in PORTS]))
    return lambda: client.incr("probe")


def main(name: str) -> None:
    write = globals()[name]()
    while True:
        try:
            write()
            print(f"wrote {time.time()}", flush=True)
        except Exception as error:
            print(repr(error), flush=True)
        time.sleep(0.01)


if __name__ == "__main__":
    main(sys.argv[1])
