"""The applications: their programs, and the checks that only they need."""

import dataclasses
import pathlib
from collections.abc import Callable

from cluster import Failure

HERE = pathlib.Path(__file__).resolve().parent


@dataclasses.dataclass
class Application:
    # Reads job numbers from its input, and does or enqueues each job.
    client: list
    # Takes jobs from the queue.
    worker: list | None = None
    # The jobs that a worker can hold or be fetching, if the library does not soon deliver them again after a lost connection.
    drops_max: int = 0
    # The worker calls a script instead of a blocking command.
    polls: bool = False
    # The client has the roles `prepare` and `verify`.
    has_data: bool = False
    judge: Callable | None = None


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


CELERY = "python -m celery -A celery_jobs worker -c 2 --prefetch-multiplier 1 --without-mingle"
DRAMATIQ = "python -m dramatiq dramatiq_jobs -p 1 -t 2"
SIDEKIQ = HERE / "ruby/sidekiq_jobs.rb"

APPLICATIONS = {
    "script-sha": Application(python("script_sha"), has_data=True),
    "redis-py-lock": Application(python("redis_lock"), judge=one_holder_at_a_time),
    "redlock": Application(node("redlock"), judge=one_holder_at_a_time),
    "limits": Application(python("rate_limits"), judge=half_are_granted),
    "rate-limiter-flexible": Application(node("rate-limiter"), judge=half_are_granted),
    "bullmq": Application(node("bullmq"), [*node("bullmq"), "worker"]),
    "same-as-redis": Application(node("same-as-redis")),
    "celery": Application(python("celery_jobs"), CELERY.split(), drops_max=3),
    "rq": Application(python("rq_jobs"), [*python("rq_jobs"), "worker"], drops_max=1),
    "sidekiq": Application(["ruby", SIDEKIQ], ["sidekiq", "-c", "3", "-r", SIDEKIQ], drops_max=3),
    "dramatiq": Application(python("dramatiq_jobs"), DRAMATIQ.split(), drops_max=4, polls=True),
    "huey": Application(python("huey_jobs"), "python -m huey.bin.huey_consumer huey_jobs.huey -w 2".split(), drops_max=2),
    "socket.io": Application(node("socket-io"), has_data=True),
    "node-redis-cache": Application(node("client-cache")),
    "django-redis": Application(python("django_cache"), has_data=True),
    "leaderboard": Application(python("leaderboard"), has_data=True),
    "stream-groups": Application(
        python("stream_groups"), [*python("stream_groups"), "worker"], has_data=True
    ),
}
