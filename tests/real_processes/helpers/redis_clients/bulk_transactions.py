"""Runs the long transactions of bulk_drivers.ts, and fails unless each command was applied exactly once."""

import json
import sys

import redis

job = json.loads(sys.argv[1])
items = range(job["count"])
client = redis.Redis(host="127.0.0.1", port=job["port"], **job["timeouts"])


def value_of(item):
    return b"%0*d" % (job["sizeBytes"], item)


def for_each_item(queue, **options):
    """Sends the commands for all items in one pipeline, and returns their replies."""
    pipeline = client.pipeline(**options)
    for item in items:
        queue(pipeline, item)
    return pipeline.execute()


def read(prefix):
    return for_each_item(lambda pipeline, item: pipeline.get(f"{prefix}:{item}"), transaction=False)


def count_connections():
    return client.info()["total_connections_received"]


def run_set():
    assert all(for_each_item(lambda pipeline, item: pipeline.set(f"old:{item}", value_of(item))))
    assert read("old") == values


def run_hset_and_index():
    assert all(for_each_item(lambda pipeline, item: pipeline.hset(f"d:{item}", "f", value_of(item)).sadd("index", item)))
    assert for_each_item(lambda pipeline, item: pipeline.hget(f"d:{item}", "f")) == values
    assert client.scard("index") == len(items)


def run_incr():
    assert set(for_each_item(lambda pipeline, item: pipeline.incr(f"n:{item}"))) == {1}
    assert set(read("n")) == {b"1"}


def run_set_and_del():
    run_set()
    assert all(for_each_item(lambda pipeline, item: pipeline.set(f"new:{item}", value_of(item)).delete(f"old:{item}")))
    assert read("new") == values
    assert set(read("old")) == {None}


def run_django_redis():
    from django.conf import settings
    from django.core.cache import cache

    backend = {
        "BACKEND": "django_redis.cache.RedisCache",
        "LOCATION": f"redis://127.0.0.1:{job['port']}",
        "OPTIONS": {"CONNECTION_POOL_KWARGS": job["timeouts"]},
    }
    settings.configure(CACHES={"default": backend})
    entries = {f"key:{item}": value_of(item) for item in items}
    cache.set_many(entries)
    assert cache.get_many(entries) == entries


MODES = {
    "set": run_set,
    "hset+index": run_hset_and_index,
    "incr": run_incr,
    "set+del": run_set_and_del,
    "django-redis": run_django_redis,
}

values = [value_of(item) for item in items]
expected_connections = count_connections() + (job["mode"] == "django-redis")
MODES[job["mode"]]()
assert count_connections() == expected_connections, "the client has reconnected, to send its commands again"
