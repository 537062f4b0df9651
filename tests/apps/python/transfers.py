"""Transfers between accounts in redis-py's default pipeline, which is a transaction. Every other job watches its accounts."""

import random
from typing import Any

from driver import JOBS, connect, record

ACCOUNTS = [f"account:{number}" for number in range(20)]

server = connect()


def prepare() -> None:
    server.mset(dict.fromkeys(ACCOUNTS, 0))


def submit(job: int) -> None:
    source, target = accounts_of(job)

    def transfer(watching: Any) -> None:
        balances = [int(balance) for balance in watching.mget(source, target)]
        watching.multi()
        watching.set(source, balances[0] - job).set(target, balances[1] + job)

    if job % 2:
        server.transaction(transfer, source, target)
    else:
        server.pipeline().decrby(source, job).incrby(target, job).execute()
    assert sum(map(int, server.mget(ACCOUNTS))) == 0
    record("end", job)


def verify() -> None:
    expected = dict.fromkeys(ACCOUNTS, 0)
    for job in range(JOBS):
        source, target = accounts_of(job)
        expected[source] -= job
        expected[target] += job
    assert list(map(int, server.mget(ACCOUNTS))) == list(expected.values())


def accounts_of(job: int) -> list[str]:
    return random.Random(job).sample(ACCOUNTS, 2)
