"""Huey: a list of jobs and a hash of results."""

from huey import RedisHuey

from driver import checks_result, connect, perform

huey = RedisHuey(connection_pool=connect().connection_pool)
task = huey.task()(perform)


def submit(job):
    result = task(job)
    if checks_result(job):
        assert result.get(blocking=True) == job
