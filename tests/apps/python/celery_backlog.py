"""Celery, with large jobs that carry their own digest."""

import base64
import hashlib
import os

from celery_jobs import app
from driver import perform


def digest_of(job: int, noise: str) -> str:
    return hashlib.sha1(f"{job} {noise}".encode()).hexdigest()


def check_and_perform(job: int, noise: str, digest: str) -> None:
    if digest != digest_of(job, noise):
        raise ValueError(f"job {job} is damaged")
    perform(job)


task = app.task(check_and_perform, ignore_result=True)


def submit(job: int) -> None:
    noise = base64.b64encode(os.urandom(int(os.environ["NOISE_BYTES"]))).decode()
    task.delay(job, noise, digest_of(job, noise))
