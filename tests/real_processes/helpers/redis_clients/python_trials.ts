/**
 * The source of a program that checks Redis libraries from PyPI, such as rate limiters and locks, during a failover.
 * `tests/real_processes/redis/night/libraries_during_failover_test.ts` runs it, and defines the term "trial".
 */

/** Fails if a library is missing. `.ci/tools` installs them. */
export const PYTHON_IMPORTS = `
from importlib.metadata import version
for package in ["django-cacheops", "django-redis", "Flask-Limiter", "openai-agents", "redis"]:
    version(package)
`;

export const PYTHON_TRIALS = `
import asyncio, itertools, logging, sys, threading, time
from concurrent.futures import ThreadPoolExecutor

import django
from agents.extensions.memory import RedisSession
from django.conf import settings
from django.db import connection, models
from django_redis.exceptions import ConnectionInterrupted
from flask import Flask, request
from flask_limiter import Limiter
from redis.asyncio.sentinel import Sentinel as AsyncSentinel
from redis.exceptions import RedisError
from redis.sentinel import Sentinel

THREADS, LIMIT = 8, 5
ports = [int(port) for port in sys.argv[1:]]
# A client uses the first sentinel that answers. So these lists spread the clients over the nodes.
lists = [[("127.0.0.1", ports[(first + at) % 3]) for at in range(3)] for first in range(3)]

settings.configure(
    INSTALLED_APPS=["cacheops"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.sqlite"}},
    CACHEOPS={"*.*": {"ops": "all", "timeout": 3600}},
    CACHEOPS_SENTINEL={"locations": lists[0], "service_name": "mymaster"},
    DJANGO_REDIS_CONNECTION_FACTORY="django_redis.pool.SentinelConnectionFactory",
    CACHES={
        f"node{index}": {
            "BACKEND": "django_redis.cache.RedisCache",
            # django-redis keeps one pool for each location.
            "LOCATION": f"redis://mymaster/1?client_name=node{index}",
            "OPTIONS": {"CLIENT_CLASS": "django_redis.client.SentinelClient", "SENTINELS": sentinels},
        }
        for index, sentinels in enumerate(lists)
    },
)
django.setup()
from django.core.cache import caches

clients = [Sentinel(sentinels).master_for("mymaster") for sentinels in lists]


def together(count, is_exact, call):
    """Runs calls in threads. Returns the results of those that succeed."""
    def tolerant(index):
        try:
            return [call(index % 3)]
        except (RedisError, ConnectionInterrupted):
            if is_exact:
                raise
            return []
    with ThreadPoolExecutor(THREADS) as pool:
        return sum(pool.map(tolerant, range(count)), [])


def check_admitted(answers, limit, is_exact):
    count = sum(answers)
    assert count == limit if is_exact else count <= limit, f"{count} were admitted, and the limit is {limit}"


def increment(cache, name, is_exact):
    # After any error reply, cache.incr falls back to a GET and a SET, which race. The page says what to do instead.
    return cache.incr(name) if is_exact else cache.client.get_client().incr(cache.make_key(name))


def count_with_django(name, is_exact):
    added = together(THREADS, is_exact, lambda index: caches[f"node{index}"].add(name, 0, 3600))
    check_admitted(added, 1, is_exact)
    if not any(added):
        return
    count = 200 if is_exact else 24
    numbers = together(count, is_exact, lambda index: increment(caches[f"node{index}"], name, is_exact))
    assert len(set(numbers)) == len(numbers), f"a number was given twice: {sorted(numbers)}"
    if is_exact:
        assert sorted(numbers) == list(range(1, 201)) and caches["node1"].get(name) == 200
        assert 3000 < caches["node2"].ttl(name) <= 3601


def lock_with_redis_py(name, is_exact):
    won = together(THREADS, is_exact, lambda index: clients[index].lock(name, timeout=3600).acquire(blocking=False))
    check_admitted(won, 1, is_exact)
    if not is_exact:
        return
    def add_one(index):
        with clients[index].lock(name + ":lock", timeout=3600, sleep=0.01) as lock:
            value = int(clients[index].get(name + ":sum") or 0)
            lock.extend(60)
            clients[index].set(name + ":sum", value + 1)
    together(16, True, add_one)
    assert clients[1].get(name + ":sum") == b"16"


def make_app(sentinels, strategy):
    app = Flask("trial")
    app.testing = True  # an error of the store reaches the caller
    hosts = ",".join(f"{host}:{port}" for host, port in sentinels)
    uri = f"redis+sentinel://{hosts}/mymaster"
    app.limiter = Limiter(lambda: request.path, app=app, storage_uri=uri, strategy=strategy)
    app.get("/<name>")(app.limiter.limit(f"{LIMIT} per hour")(lambda name: "ok"))
    return app


STRATEGIES = ["fixed-window", "moving-window", "sliding-window-counter"]
apps = {strategy: [make_app(nodes, strategy) for nodes in lists] for strategy in STRATEGIES}


def limit_with_flask(name, is_exact):
    for strategy, some in apps.items():
        codes = together(16, is_exact, lambda index: some[index].test_client().get(f"/{name}{strategy}").status_code)
        assert set(codes) <= {200, 429}, codes
        check_admitted([code == 200 for code in codes], LIMIT, is_exact)


class Product(models.Model):
    name = models.CharField(max_length=50)
    price = models.IntegerField()

    class Meta:
        app_label = "cacheops"  # a model must belong to an installed app


with connection.schema_editor() as editor:
    editor.create_model(Product)


def invalidate_with_cacheops(name, is_exact):
    def change_price(index):
        product = Product.objects.create(name=f"{name}:{index}", price=1)
        def find_prices():
            return {Product.objects.filter(name=product.name, price__lt=limit).get().price for limit in range(10, 15)}
        assert find_prices() == {1}
        Product.objects.filter(pk=product.pk).update(price=2)  # this call bypasses the cache
        assert find_prices() == {1}, "the queries were not cached"
        product.price = 3
        product.save()
        assert find_prices() == {3}, "a query was not invalidated"
    together(3, is_exact, change_price)


async def with_session(name, index, use):
    sentinel = AsyncSentinel(lists[index])
    try:
        async with sentinel.master_for("mymaster") as client:
            return await use(RedisSession(name, redis_client=client, ttl=3600))
    finally:
        for client in sentinel.sentinels:
            await client.aclose()


def converse_with_agents(name, is_exact):
    numbers = itertools.count()
    def add_turn(index):
        text = str(next(numbers))
        turn = [{"role": role, "content": text} for role in ["user", "assistant"]]
        asyncio.run(with_session(name, index, lambda session: session.add_items(turn)))
        return text
    acknowledged = together(THREADS, is_exact, add_turn)
    for items in together(3, is_exact, lambda index: asyncio.run(with_session(name, index, RedisSession.get_items))):
        texts = [item["content"] for item in items]
        assert texts[::2] == texts[1::2], f"a turn is incomplete: {texts}"
        assert len(set(texts)) == len(texts[::2]), f"a turn was added twice: {texts}"
        assert set(acknowledged) <= set(texts), f"of the turns {acknowledged}, one is lost: {texts}"


TRIALS = {
    "django-redis": count_with_django,
    "redis.lock.Lock": lock_with_redis_py,
    "Flask-Limiter": limit_with_flask,
    "django-cacheops": invalidate_with_cacheops,
    "openai-agents": converse_with_agents,
}
names = (f"python{number}" for number in itertools.count())


def run_round(is_exact):
    with ThreadPoolExecutor(len(TRIALS)) as pool:
        for future in [pool.submit(trial, next(names), is_exact) for trial in TRIALS.values()]:
            future.result()


logging.disable(logging.WARNING)
run_round(True)
killed = threading.Event()
threading.Thread(target=lambda: (sys.stdin.readline(), killed.set()), daemon=True).start()
print("ready", flush=True)
while not killed.is_set():
    run_round(False)
run_round(False)  # the pools still hold connections to the dead node
run_round(True)
print(" ".join(TRIALS), flush=True)
`;
