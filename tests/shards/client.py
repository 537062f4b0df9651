"""Runs commands through redis-py's cluster client: `python client.py HOST:PORT...`. workload.py describes the lines."""

import json
import sys
import threading

from redis.backoff import NoBackoff
from redis.cluster import ClusterNode, RedisCluster
from redis.retry import Retry

output = threading.Lock()
seeds = [ClusterNode(host, int(port)) for host, port in (seed.split(":") for seed in sys.argv[1:])]
# The client follows MOVED. It repeats nothing after a lost connection, because that could double a write.
client = RedisCluster(
    startup_nodes=seeds, retry=Retry(NoBackoff(), 0), socket_timeout=None, socket_connect_timeout=60, decode_responses=True
)


def perform(worker: int, command: str, *arguments: object) -> None:
    try:
        value = getattr(client, command)(*arguments)
        outcome = [worker, value[-1] if isinstance(value, list | tuple) else value, None]
    except Exception as error:
        outcome = [worker, None, f"{type(error).__name__}: {error}"]
    with output:
        print(json.dumps(outcome), flush=True)


if __name__ == "__main__":
    for line in sys.stdin:
        threading.Thread(target=perform, args=json.loads(line), daemon=True).start()
