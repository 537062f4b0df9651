"""A sorted set that gains 1,000 members with each job: a million in a full run."""

from driver import JOBS, connect, record

MEMBERS = JOBS * 1000

server = connect(decode_responses=True)


def prepare():
    server.zadd("board", {"champion": MEMBERS})


def submit(job):
    assert server.zadd("board", {f"player:{score}": score for score in range(job, MEMBERS, JOBS)}) == 1000
    server.zincrby("board", 1, "champion")
    assert server.zrevrank("board", "champion") == 0
    record("end", job)


def verify():
    assert server.zcard("board") == MEMBERS + 1
    assert server.zscore("board", "champion") == MEMBERS + JOBS
    for rank in range(0, MEMBERS - 10, 997):
        assert server.zrank("board", f"player:{rank}") == rank
        assert server.zrange("board", rank, rank + 9) == [f"player:{rank + step}" for step in range(10)]
