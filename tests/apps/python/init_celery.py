"""A Celery worker returns a result of 20 MB. The result backend stores and publishes it in one transaction."""

import os
import subprocess
import sys

from celery import Celery

RESULT_BYTES = 20_000_000
URL = f"{os.environ['REDIS_URL']}?ssl_cert_reqs=required&ssl_ca_certs={os.environ['CA_FILE']}"

app = Celery(broker=URL, backend=URL)


def make_report(size: int) -> str:
    return "0123456789" * (size // 10)


report = app.task(make_report, name="report")

if __name__ == "__main__":
    worker = subprocess.Popen([sys.executable, "-m", "celery", "--app", "init_celery", "worker", "--concurrency", "1"])
    try:
        result = report.delay(RESULT_BYTES)
        assert result.get() == make_report(RESULT_BYTES)
        # This reads the stored result, and not the message.
        assert app.backend.get_task_meta(result.id, cache=False)["result"] == make_report(RESULT_BYTES)
    finally:
        worker.terminate()
        worker.wait()
