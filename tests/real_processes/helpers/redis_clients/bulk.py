"""Runs the redis-py workloads of bulk_drivers.ts, and prints the number of errors of each kind as a JSON object."""

import json
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import redis

job = json.loads(sys.argv[1])
mode, count, size = job["mode"], job["count"], job["sizeBytes"]
with open("pool", "rb") as file:
    pool = memoryview(file.read())


def value_of(index):
    start = index * size % job["period"]
    return pool[start : start + size]


def run_pipeline(client, number, indexes):
    """Returns the errors of one pipeline."""
    pipeline = client.pipeline(transaction=mode == "transaction")
    expected = []
    if mode == "set+get":
        pipeline.incr(f"runs:{number}")
        expected.append(1)
    for index in indexes:
        if mode == "hset":
            pipeline.hset("hash", index, value_of(index))
            expected.append(1)
        if mode in ("set", "set+get", "transaction"):
            pipeline.set(f"key:{index}", value_of(index))
            expected.append(True)
        if mode in ("get", "set+get"):
            pipeline.get(f"key:{index}")
            expected.append(value_of(index))
    try:
        replies = pipeline.execute(raise_on_error=False)
    except redis.RedisError as error:
        return [f"{type(error).__name__}: {error}"]
    errors = []
    if mode == "set+get" and isinstance(replies[0], int) and replies[0] > 1:
        errors.append("sent again")
        expected[0] = replies[0]
    wrong = (reply for reply, right in zip(replies, expected) if reply != right)
    return errors + [str(reply) if isinstance(reply, Exception) else "wrong reply" for reply in wrong]


def run_client(number):
    client = redis.Redis(host="127.0.0.1", **job["connection"])
    errors = Counter()
    length = job.get("length", count)
    for first in range(0, count, length):
        errors.update(run_pipeline(client, number, range(count)[first : first + length]))
    if mode == "hset" and client.hgetall("hash") != {b"%d" % index: value_of(index) for index in range(count)}:
        errors["wrong hash"] += 1
    return errors


with ThreadPoolExecutor(job["clients"]) as threads:
    print(json.dumps(sum(threads.map(run_client, range(job["clients"])), Counter())))
