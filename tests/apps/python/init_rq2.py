"""A worker of RQ 2 finds its own address in CLIENT LIST, and runs jobs."""

import os

import rq
from redis import Redis

assert rq.VERSION.startswith("2."), rq.VERSION
connection = Redis.from_url(os.environ["REDIS_URL"], ssl_ca_certs=os.environ["CA_FILE"])
queue = rq.Queue(connection=connection)
jobs = [queue.enqueue("math.factorial", number) for number in range(5)]
worker = rq.Worker([queue], connection=connection)
assert worker.ip_address != "unknown"
worker.work(burst=True)
assert [job.return_value() for job in jobs] == [1, 1, 2, 6, 24]
