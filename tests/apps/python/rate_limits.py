"""A moving window of `limits` admits half of the jobs. Its other strategies limit each job alone."""

from limits import RateLimitItemPerDay, storage, strategies

from driver import JOBS, URL, record

server = storage.RedisStorage(URL, socket_timeout=600)


def submit(job):
    for strategy in (strategies.FixedWindowRateLimiter, strategies.SlidingWindowCounterRateLimiter):
        hits = [strategy(server).hit(RateLimitItemPerDay(1), strategy.__name__, str(job)) for _ in range(2)]
        assert hits == [True, False], (strategy, hits)
    if strategies.MovingWindowRateLimiter(server).hit(RateLimitItemPerDay(JOBS // 2), "shared"):
        record("granted", job)
    record("end", job)
