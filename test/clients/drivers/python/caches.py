# SPDX-License-Identifier: Apache-2.0
"""Cache drivers."""

import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from scenarios import CACHE_URLS, HOST, PORTS, cache, check, django_setup, done, driver, lock


def django_cache(name):
    django_setup()
    from django.core.cache import caches

    a, b = caches[name + "0"], caches[name + "1"]
    cache(a, b, a.clear)
    check("add", [a.add("n", 1), b.add("n", 5)], [True, False])
    check("incr", [b.incr("n"), a.incr("n", 3)], [2, 5])
    a.set_many({"x1": [1], "x2": {"k": 2}})
    check("many", dict(b.get_many(["x1", "x2", "x3"])), {"x1": [1], "x2": {"k": 2}})
    check("touch", [b.touch("x1", 900), b.touch("x3")], [True, False])
    return a, b


@driver("django")
def _():
    django_cache("django")


@driver("django-redis")
def _():
    a, b = django_cache("django-redis")
    check("ttl", 800 < a.ttl("x1") <= 900, True)
    check("delete_pattern", [b.delete_pattern("x*"), a.get("x1")], [2, None])
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(a.incr, ["n"] * 100))
    check("concurrent incr on one host", b.get("n"), 105)
    a.sadd("colors", "red", "blue")
    b.srem("colors", "red")
    check("set", a.smembers("colors"), {"blue"})
    lock(a.lock("job", timeout=60), b.lock("job", timeout=60), lambda x: x.acquire(blocking=False))


@driver("django-cacheops")
def _():
    def ask(host, line):
        print(line, file=host.stdin, flush=True)
        return host.stdout.readline().strip()

    def start(url):
        argv = [sys.executable, "-S", Path(__file__).with_name("cacheops_host.py"), url, database.name]
        return subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    with tempfile.NamedTemporaryFile() as database, start(CACHE_URLS[0]) as a, start(CACHE_URLS[1]) as b:
        check("queried", ask(a, "create"), "0 1")
        check("cached", ask(b, "count"), "0 0")
        check("invalidated", ask(b, "add"), "1 1")
        check("cached again", ask(a, "count"), "1 0")


@driver("cachelib")
def _():
    from cachelib import RedisCache

    a, b = (RedisCache(HOST, port, key_prefix="app:") for port in PORTS)
    cache(a, b, a.clear)
    check("inc", [a.inc("n"), b.inc("n")], [1, 2])


@driver("flask-caching")
def _():
    from flask import Flask
    from flask_caching import Cache

    a, b = (Cache(Flask("app"), config={"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": url}) for url in CACHE_URLS)
    cache(a, b, a.clear)
    calls = iter(range(9))
    on_a, on_b = (host.memoize(600)(lambda: next(calls)) for host in (a, b))
    check("memoized", [on_a(), on_b()], [0, 0])
    b.delete_memoized(on_b)
    check("recomputed", on_a(), 1)


@driver("dogpile.cache")
def _():
    from dogpile.cache import make_region
    from dogpile.cache.api import NO_VALUE

    options = {"distributed_lock": True, "thread_local_lock": False}
    a, b = (make_region().configure("dogpile.cache.redis", arguments={"url": url, **options}) for url in CACHE_URLS)
    cache(a, b, lambda: a.delete_multi(["price"]), NO_VALUE)
    check("created once", [a.get_or_create("k", lambda: 1), b.get_or_create("k", lambda: 2)], [1, 1])
    lock(a.backend.get_mutex("k"), b.backend.get_mutex("k"), lambda x: x.acquire(False))


@driver("aiocache")
def _():
    from aiocache import RedisCache
    from aiocache.lock import OptimisticLock, OptimisticLockError

    a, b = (RedisCache(endpoint=HOST, port=port, timeout=60) for port in PORTS)
    cache(a, b, a.clear)

    async def swap(interfere):
        await a.set("k", "old")
        async with OptimisticLock(a, "k") as held:
            if interfere:
                await b.set("k", "other")
            try:
                await held.cas("new")
            except OptimisticLockError:
                return "conflict"
        return await b.get("k")

    check("cas", swap(False), "new")
    check("cas after a write", swap(True), "conflict")


@driver("fastapi-cache2")
def _():
    from fastapi_cache.backends.redis import RedisBackend
    from redis.asyncio import from_url

    a, b = (RedisBackend(from_url(url)) for url in CACHE_URLS)
    for key in "pages:1", "users:1":
        done(a.set(key, b"body", 600))
    ttl, value = done(b.get_with_ttl("pages:1"))
    check("hit", [ttl > 500, value], [True, b"body"])
    done(b.clear(namespace="pages"))
    check("cleared namespace", a.get("pages:1"), None)
    check("other namespace", a.get("users:1"), b"body")


@driver("cashews")
def _():
    from cashews import Cache

    a, b = Cache(), Cache()
    for host, url in zip((a, b), CACHE_URLS):
        host.setup(url, suppress=False, socket_timeout=60)
    cache(a, b, a.clear)
    done(a.set("anna", "x", expire=600, tags=["people"]))
    check("tagged", b.get("anna"), "x")
    done(b.delete_tags("people"))
    check("tag deleted", a.get("anna"), None)
    check("incr", [done(host.incr("n", expire=600)) for host in (a, b)], [1, 2])


@driver("celery-results")
def _():
    from celery import Celery

    a, b = (Celery(backend=url, broker="memory://") for url in CACHE_URLS)
    a.backend.store_result("job", 42, "SUCCESS")
    check("result", b.AsyncResult("job").get(timeout=60), 42)
    a.GroupResult("group", [a.AsyncResult("job")]).save()
    check("group", [result.id for result in b.GroupResult.restore("group", app=b)], ["job"])
    b.AsyncResult("job").forget()
    check("forgotten", a.AsyncResult("job").state, "PENDING")
