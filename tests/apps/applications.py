"""The applications: their programs, and the checks that only they need."""

import dataclasses
import pathlib
from collections.abc import Callable

from cluster import ask
from nodes import Failure

HERE = pathlib.Path(__file__).resolve().parent


@dataclasses.dataclass
class Application:
    # Reads job numbers from its input, and does or enqueues each job.
    client: list
    # Takes jobs from the queue.
    worker: list | None = None
    # The keys that hold waiting and unacknowledged jobs, separated by spaces.
    queue_keys: str = ""
    # The waiting worker is killed together with its node. A busy worker always outlives its node.
    dies_with_node: bool = False
    # The worker exits when it loses its node, and is started again.
    is_supervised: bool = False
    # The library delivers an unacknowledged job again.
    redelivers: bool = False
    # The library drops the job that it has just received if its node dies. The worker records each receipt.
    drops_received_job: bool = False
    # The worker calls a script instead of a blocking command.
    polls: bool = False
    # The client has the roles `prepare` and `verify`.
    has_data: bool = False
    # Those roles use a cluster client that adds up the answers of all nodes, so no shard may come or go meanwhile.
    asks_all_nodes: bool = False
    judge: Callable | None = None

    def is_drained(self, node):
        return not self.queue_keys or ask(node, f"EXISTS {self.queue_keys}").startswith(":0")


def one_holder_at_a_time(events, _job_count):
    for begin, end in zip(events[::2], events[1::2], strict=True):
        if (begin.kind, end.kind, begin.job) != ("begin", "end", end.job):
            raise Failure(f"jobs {begin.job} and {end.job} held the lock together")


def half_are_granted(events, job_count):
    granted = sum(event.kind == "granted" for event in events)
    if granted != job_count // 2:
        raise Failure(f"{granted} requests passed a limit of {job_count // 2}")


def python(module):
    """Imports the module by name, since queues record the module of a task."""
    return ["python", "-m", "driver", module]


def node(name):
    return ["node", HERE / f"node/{name}.js"]


def celery_worker(module, pool):
    options = "-c 2 --prefetch-multiplier 1 --without-mingle --without-gossip --without-heartbeat"
    return f"python -m celery -A {module} worker --pool {pool} {options}".split()


SIDEKIQ = HERE / "ruby/sidekiq_jobs.rb"

APPLICATIONS = {
    "script-sha": Application(python("script_sha"), has_data=True),
    "redis-py-lock": Application(python("redis_lock"), judge=one_holder_at_a_time),
    "redlock": Application(node("redlock"), judge=one_holder_at_a_time),
    "limits": Application(python("rate_limits"), judge=half_are_granted),
    "rate-limiter-flexible": Application(node("rate-limiter"), judge=half_are_granted),
    "bullmq": Application(
        node("bullmq"),
        [*node("bullmq"), "worker"],
        queue_keys="bull:jobs:wait bull:jobs:prioritized bull:jobs:delayed bull:jobs:active",
        redelivers=True,
    ),
    "same-as-redis": Application(node("same-as-redis")),
    "celery": Application(python("celery_jobs"), celery_worker("celery_jobs", "threads"), queue_keys="celery", dies_with_node=True),
    "celery-acks-late": Application(
        python("celery_acks_late"),
        celery_worker("celery_acks_late", "prefork"),
        queue_keys="celery unacked",
        dies_with_node=True,
        redelivers=True,
        drops_received_job=True,
    ),
    "rq": Application(
        python("rq_jobs"),
        [*python("rq_jobs"), "worker"],
        queue_keys="rq:queue:default rq:queue:default:intermediate rq:wip:default",
        dies_with_node=True,
        redelivers=True,
    ),
    "sidekiq": Application(["ruby", SIDEKIQ], ["sidekiq", "-c", "3", "-r", SIDEKIQ], queue_keys="queue:default", dies_with_node=True),
    "dramatiq": Application(
        python("dramatiq_jobs"),
        "env dramatiq_worker_timeout=100 python -m dramatiq dramatiq_jobs -p 1 -t 2".split(),
        queue_keys="dramatiq:default.msgs",
        dies_with_node=True,
        is_supervised=True,
        redelivers=True,
        polls=True,
    ),
    "huey": Application(
        python("huey_jobs"),
        "python -m huey.bin.huey_consumer huey_jobs.huey -w 2".split(),
        queue_keys="huey.redis.huey",
        dies_with_node=True,
    ),
    "socket.io": Application(node("socket-io"), has_data=True, asks_all_nodes=True),
    "node-redis-cache": Application(node("client-cache")),
    "django-redis": Application(python("django_cache"), has_data=True),
    "redis-py-pipeline": Application(python("transfers"), has_data=True),
    "leaderboard": Application(python("leaderboard"), has_data=True),
    "stream-groups": Application(
        python("stream_groups"), [*python("stream_groups"), "worker"], redelivers=True, has_data=True
    ),
}
