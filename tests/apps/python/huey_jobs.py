"""Huey: a list of jobs and a hash of results."""

from huey import RedisHuey

from driver import checks_result, connect_with_retries, perform

# Between taking a job and running it, Huey asks whether it was revoked. A connection error there would drop the job.
huey = RedisHuey(connection_pool=connect_with_retries().connection_pool)
task = huey.task()(perform)


def submit(job):
    result = task(job)
    if checks_result(job):
        assert result.get(blocking=True) == job
