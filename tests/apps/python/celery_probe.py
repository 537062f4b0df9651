"""Celery as the manual recommends it, or with its defaults at a sidecar. probes.py submits the jobs, and starts the worker."""

import os
import ssl
from pathlib import Path

from celery import Celery

DONE = Path("celery.done")
env = os.environ

app = Celery(broker=env["REDIS_URL"])
tls = {"ssl_ca_certs": env["CA_FILE"], "ssl_cert_reqs": ssl.CERT_REQUIRED}
app.conf.broker_use_ssl = tls
app.conf.broker_transport_options = {"socket_timeout": 10, "retry_on_timeout": True}
app.conf.broker_connection_max_retries = None
app.conf.broker_channel_error_retry = True
app.conf.task_acks_late = True
app.conf.task_reject_on_worker_lost = True
app.conf.worker_enable_remote_control = False

if env["ROUTE"] == "sentinel":
    login = f"{env['REDIS_USER']}:{env['REDIS_PASSWORD']}"
    app.conf.broker_url = ";".join(f"sentinel://{login}@{node}" for node in env["REDIS_SENTINELS"].split(","))
    app.conf.broker_transport_options |= {"master_name": "mymaster", "sentinel_kwargs": {"ssl": True, **tls}}

# A job whose delivery was cut returns after an hour by default.
app.conf.broker_transport_options |= {"visibility_timeout": 10, "unacked_restore_interval": 1, "unacked_restore_throttle": 1,
                                      "unacked_mutex_expire": 5}

if env["ROUTE"] == "sidecar":
    app = Celery(broker=env["REDIS_URL"])


def perform(number: int) -> None:
    with DONE.open("a") as done:
        done.write(f"{number}\n")


job = app.task(perform)
