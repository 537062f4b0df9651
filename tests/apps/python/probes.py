"""Counts in a loop with one client, beside the probes: `python probes.py NAME`. ../README.md describes the variables and the output."""

import collections
import itertools
import os
import select
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import checks
from checks import PIPELINE_LENGTH, key, report

env = os.environ
ROUTE = env["ROUTE"]
NODES = [(host, int(port)) for host, port in (address.split(":") for address in env["ADDRESSES"].split(","))]
# Does one round, and returns the counter if the round has one.
Round = Callable[[], object]
FINAL_CHECKS: list[Callable[[], None]] = []


def connect_redis_py(**more: object) -> Any:
    import redis
    from redis.backoff import NoBackoff
    from redis.cluster import ClusterNode
    from redis.retry import Retry

    if ROUTE == "sidecar":
        # Unlike the constructor, `from_url` turns the retries off.
        return redis.Redis(*NODES[0], username=env["REDIS_USER"], password=env["REDIS_PASSWORD"], **more)
    options = {"ssl_ca_certs": env["CA_FILE"], "socket_timeout": 10, "retry": Retry(NoBackoff(), 0)}
    options |= more
    if ROUTE == "direct":
        client = redis.from_url(env["REDIS_URL"], **options)
    elif ROUTE == "sentinel":
        options |= {"socket_timeout": 6, "socket_connect_timeout": 1}
        sentinels = redis.Sentinel(NODES, sentinel_kwargs={**options, "ssl": True, "socket_timeout": 1})
        client = sentinels.master_for("mymaster", ssl=True, username=env["REDIS_USER"], password=env["REDIS_PASSWORD"], **options)
    else:
        nodes = [ClusterNode(*node) for node in NODES]
        client = redis.RedisCluster(startup_nodes=nodes, ssl=True, username=env["REDIS_USER"], password=env["REDIS_PASSWORD"], **options)
    return client


def redis_py() -> Round:
    import redis
    from redis.cache import CacheConfig

    client = connect_redis_py()

    def increment(name: str) -> int:
        pipeline = client.pipeline(transaction=False)
        for _ in range(PIPELINE_LENGTH):
            pipeline.incr(name)
        return int(pipeline.execute()[-1])

    def commits(name: str, interfere: Callable[[], None]) -> bool:
        with client.pipeline() as transaction:
            transaction.watch(name)
            interfere()
            transaction.multi()
            try:
                return bool(transaction.set(name, 0).execute())
            except redis.WatchError:
                return False

    def hold(name: str, work: Callable[[], None]) -> None:
        with client.lock(name, timeout=10):
            work()

    if "PROBES" in env:
        news = client.pubsub()
        news.subscribe(key("news"))

        heard_at = time.monotonic()

        def receive() -> bytes | None:
            nonlocal heard_at
            if message := news.get_message(ignore_subscribe_messages=True, timeout=0.05):
                heard_at = time.monotonic()
            elif ROUTE == "sentinel" and time.monotonic() - heard_at > 6:
                heard_at = time.monotonic()
                news.connection.disconnect()
            return bytes(message["data"]) if message else None

        checks.subscriber(lambda number: client.publish(key("news"), number), receive)
        if ROUTE != "sentinel":
            checks.cache(client.set, connect_redis_py(protocol=3, cache_config=CacheConfig()).get)
        checks.pipeline(increment)
        checks.watch(client.set, commits)
        checks.wait(client.blpop)
        checks.lock(hold)
    counter = connect_redis_py()
    return lambda: counter.incr(key("count"))


def celery() -> Round:
    """A round submits jobs, and ends when the worker has run one of them."""
    from celery_probe import DONE, job

    DONE.touch()
    worker = "-m celery -A celery_probe worker --concurrency 2"
    if ROUTE != "sidecar":
        worker += " --without-mingle --without-gossip --without-heartbeat"
    subprocess.Popen([sys.executable, *worker.split()], stdin=subprocess.DEVNULL, stdout=sys.stderr)
    numbers, accepted, runs, lines = itertools.count(), set[int](), collections.Counter[int](), DONE.open()
    times: dict[int, float] = {}

    def missing() -> set[int]:
        for number in map(int, lines.readlines()):
            runs[number] += 1
            times.setdefault(number, time.time())
            if runs[number] > 1:
                report("doubled", f"job {number} ran twice")
        return accepted - runs.keys()

    def run_jobs() -> str:
        batch = set(itertools.islice(numbers, 3))
        for number in sorted(batch):
            job.delay(number)
            accepted.add(number)
        while batch <= missing():
            time.sleep(0.05)
        return ""

    def find_lost_jobs() -> None:
        deadline = time.monotonic() + 2 * checks.PATIENCE_SECONDS
        while missing() and time.monotonic() < deadline:
            time.sleep(0.1)
        # The run of the next job tells which fault has lost this one.
        for number in missing():
            lost_at = min((seen for later, seen in times.items() if later > number), default=time.time())
            os.write(sys.stdout.fileno(), f"wrong {lost_at} job {number} is lost\n".encode())

    FINAL_CHECKS.append(find_lost_jobs)
    return run_jobs


def connect_glide() -> Any:
    import glide_sync as glide

    tls = glide.TlsAdvancedConfiguration(root_pem_cacerts=Path(env["CA_FILE"]).read_bytes())
    login = glide.ServerCredentials(username=env["REDIS_USER"], password=env["REDIS_PASSWORD"])
    nodes = [glide.NodeAddress(host, port) for host, port in NODES]
    options = {"use_tls": True, "credentials": login, "request_timeout": 10_000}
    if ROUTE == "sidecar":
        advanced = glide.AdvancedGlideClientConfiguration(connection_timeout=3_000)
        return glide.GlideClient.create(glide.GlideClientConfiguration(nodes, credentials=login, request_timeout=3_000,
                                                                       advanced_config=advanced))
    if ROUTE != "cluster":
        advanced = glide.AdvancedGlideClientConfiguration(connection_timeout=10_000, tls_config=tls)
        client = glide.GlideClient.create(glide.GlideClientConfiguration(nodes, advanced_config=advanced, **options))
        return client
    advanced = glide.AdvancedGlideClusterClientConfiguration(connection_timeout=10_000, tls_config=tls)
    return glide.GlideClusterClient.create(glide.GlideClusterClientConfiguration(nodes, advanced_config=advanced, **options))


def glide() -> Round:
    from glide_sync import Batch

    client = connect_glide()

    def write(name: str, number: int) -> None:
        client.set(name, str(number))

    def increment(name: str) -> int:
        batch = Batch(is_atomic=False)
        for _ in range(PIPELINE_LENGTH):
            batch.incr(name)
        return int(client.exec(batch, raise_on_error=True)[-1])

    def commits(name: str, interfere: Callable[[], None]) -> bool:
        with client.scoped_connection() as scope:
            scope.watch(name)
            interfere()
            scope.multi()
            scope.set(name, "0")
            return scope.exec() is not None

    if "PROBES" in env:
        news, waiter = connect_glide(), connect_glide()
        news.subscribe({key("news")})
        checks.subscriber(lambda number: client.publish(str(number), key("news")),
                          lambda: (message := news.try_get_pubsub_message()) and message.message)
        checks.pipeline(increment)
        checks.watch(write, commits)
        checks.wait(lambda name, seconds: waiter.blpop([name], seconds))
    counter = connect_glide()
    return lambda: counter.incr(key("count"))


def channels() -> Round:
    from channels_probe import Site

    site = Site([env["REDIS_URL"], env["OTHER_REDIS_URL"]])
    FINAL_CHECKS.append(site.find_lost_messages)
    return site.do_round


def main(name: str) -> None:
    do_round = {"redis-py": redis_py, "celery": celery, "glide": glide, "channels": channels}[name]()
    while not select.select([sys.stdin], [], [], 0.05)[0]:
        try:
            report("ok", do_round())
        except Exception as error:
            report("error", repr(error))
    for check in FINAL_CHECKS:
        check()
    print("end", flush=True)
    # The threads of the libraries would hold the exit up.
    os._exit(0)


if __name__ == "__main__":
    main(sys.argv[1])
