"""Celery, with the cluster as broker and result backend."""

from celery import Celery

from driver import URL, checks_result, perform

app = Celery(broker=URL, backend=URL)
app.conf.broker_transport_options = {"socket_timeout": 600}
task = app.task(perform)


def submit(job):
    result = task.delay(job)
    if checks_result(job):
        assert result.get() == job
