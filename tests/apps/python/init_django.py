"""Django's own cache and django-redis each clear their database. The first logs in with the password alone."""

import os

from django.conf import settings
from django.core.cache import caches

env = os.environ
NAMED_URL = env["REDIS_URL"]
PASSWORD_URL = NAMED_URL.replace(f"//{env['REDIS_USER']}:", "//:")
TLS = {"ssl_ca_certs": env["CA_FILE"]}
settings.configure(CACHES={
    "default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"{PASSWORD_URL}/1", "OPTIONS": TLS},
    "other": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"{NAMED_URL}/2", "OPTIONS": {"CONNECTION_POOL_KWARGS": TLS}},
})

both = [caches["default"], caches["other"]]
for cleared, kept in (both, reversed(both)):
    for cache in both:
        cache.set_many({"page": "old", "visits": 1})
        assert cache.incr("visits") == 2
    cleared.clear()
    assert cleared.get_many(["page", "visits"]) == {}
    assert kept.get_many(["page", "visits"]) == {"page": "old", "visits": 2}
