"""Django's cache on django-redis: values, several at once, counters, hashes, sets, and a list on its raw connection."""

from django.conf import settings
from django.core.cache import cache
from django_redis import get_redis_connection

from driver import JOBS, URL, record

BACKEND = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL, "OPTIONS": {"SOCKET_TIMEOUT": 600}}
settings.configure(CACHES={"default": BACKEND | {"TIMEOUT": 3600}})


def prepare():
    cache.set("count", 0)


def submit(job):
    assert cache.add(f"job:{job}", {"number": job})
    assert cache.hset("hash", str(job), job) == 1
    assert cache.sadd("set", job) == 1
    cache.incr("count")
    several = {f"{name}:{job}": job for name in ("page", "menu", "user")}
    cache.set_many(several)
    assert cache.get_many(several) == several
    assert cache.delete_many(several) == len(several)
    get_redis_connection().rpush("list", job)
    record("end", job)


def verify():
    assert cache.get("count") == cache.hlen("hash") == JOBS
    assert cache.smembers("set") == set(range(JOBS))
    assert sorted(map(int, get_redis_connection().lrange("list", 0, -1))) == list(range(JOBS))
    assert cache.get_many(cache.keys("job:*")) == {f"job:{job}": {"number": job} for job in range(JOBS)}
