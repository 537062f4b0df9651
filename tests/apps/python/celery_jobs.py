"""Celery, with the cluster as broker and result backend."""

from celery import Celery

from driver import URL, checks_result, perform

app = Celery(broker=URL, backend=URL)
# The worker runs a job straight after BRPOP, with no write in between that could fail.
app.conf.broker_transport_options = {"socket_timeout": 600, "ack_emulation": False}
# An error on a second connection would make the worker close the first, with a job unread in it.
app.conf.worker_enable_remote_control = False
app.conf.broker_connection_max_retries = None
app.conf.result_backend_always_retry = True
task = app.task(perform)


def submit(job):
    result = task.delay(job)
    if checks_result(job):
        assert result.get() == job
