"""Celery with late acknowledgements.

The worker takes a job with BRPOP and then writes it to the hash `unacked`. It drops the job if that write fails.
"""

import dataclasses

from celery import Celery
from kombu.utils.json import register_type

from driver import URL, checks_result, perform, record


@dataclasses.dataclass
class Receipt:
    """A message header. The worker decodes it with the reply of BRPOP, which proves that the job arrived."""

    job: int


def decode_receipt(job):
    record("received", job)
    return Receipt(job)


register_type(Receipt, "receipt", lambda receipt: receipt.job, decode_receipt)

app = Celery(broker=URL, backend=URL)
app.conf.broker_transport_options = {
    "socket_timeout": 600,
    "retry_on_timeout": True,
    "visibility_timeout": 15,
    "unacked_restore_interval": 1,
    "unacked_restore_throttle": 1,
    "unacked_mutex_expire": 5,
}
app.conf.task_acks_late = True
app.conf.task_reject_on_worker_lost = True
app.conf.worker_enable_remote_control = False
app.conf.broker_connection_max_retries = None
app.conf.result_backend_always_retry = True
task = app.task(perform)


def submit(job):
    result = task.apply_async([job], headers={"receipt": Receipt(job)})
    if checks_result(job):
        assert result.get() == job
