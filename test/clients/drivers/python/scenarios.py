# SPDX-License-Identifier: Apache-2.0
"""The runner, and scenarios that several drivers share."""

import asyncio
import inspect
import os
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor

import redis

HOST = "127.0.0.1"
PORTS = [int(port) for port in sys.argv[1:3]]
URLS = [f"redis://{HOST}:{port}/0" for port in PORTS]
CACHE_URLS = [f"redis://{HOST}:{port}/1" for port in PORTS]
CLIENTS = [redis.Redis.from_url(url) for url in URLS]
RACE_ROUNDS = int(os.environ.get("RACE_ROUNDS", 0))

loop = asyncio.new_event_loop()
drivers = {}
current = ""


def driver(name):
    return lambda scenario: drivers.setdefault(name, scenario)


def done(result):
    """Awaits the result of an asynchronous driver; returns any other as it is."""
    if inspect.isawaitable(result):
        return loop.run_until_complete(asyncio.wait_for(result, 60))
    return result


def check(what, got, want):
    got = done(got)
    print(f"{current}\t{what}: {got!r}")
    if got != want:
        raise AssertionError(f"want {want!r}")


def cache(a, b, clear, miss=None):
    check("miss", b.get("price"), miss)
    done(a.set("price", "ten"))
    check("hit", b.get("price"), "ten")
    done(b.set("price", "twelve"))
    check("replaced", a.get("price"), "twelve")
    done(a.delete("price"))
    check("deleted", b.get("price"), miss)
    done(b.set("price", "nine"))
    done(clear())
    check("cleared", b.get("price"), miss)


def race(what, want, play):
    """Calls play(host, meet) for both hosts at once, and adds the results. meet waits for the other host."""
    totals = set()
    with ThreadPoolExecutor(2) as pool:
        for _ in range(RACE_ROUNDS):
            meet = threading.Barrier(2, timeout=60).wait
            totals.add(sum(pool.map(play, [0, 1], [meet, meet])))
    if totals:
        check(what + " in a race", sorted(totals), [want])


def lock(a, b, acquire, release=lambda held: held.release()):
    for owner, other in (a, b), (b, a):
        check("acquired", bool(done(acquire(owner))), True)
        check("acquired while held", bool(done(acquire(other))), False)
        done(release(owner))

    def play(host, meet):
        meet()
        won = bool(acquire((a, b)[host]))
        meet()
        if won:
            release((a, b)[host])
        return won

    race("owners", 1, play)


def limit(hosts, hit):
    """Five requests against a limit of three: alternating, and then racing."""
    check("admitted", [bool(done(hit(hosts[i % 2]))) for i in range(5)], [True, True, True, False, False])

    def play(host, meet):
        if host == 0:
            CLIENTS[0].flushall()
        meet()
        return sum(bool(hit(hosts[host])) for _ in range(3 - host))

    race("admitted", 3, play)


def django_setup():
    import django
    from django.conf import settings

    if settings.configured:
        return
    backends = {"django": "django.core.cache.backends.redis.RedisCache", "django-redis": "django_redis.cache.RedisCache"}
    caches = {f"{name}{i}": {"BACKEND": backend, "LOCATION": url} for name, backend in backends.items() for i, url in enumerate(CACHE_URLS)}
    caches |= {f"sessions{i}": {"BACKEND": backends["django"], "LOCATION": url} for i, url in enumerate(URLS)}
    settings.configure(SECRET_KEY="test", CACHES=caches)
    django.setup()


def run():
    global current
    asyncio.set_event_loop(loop)
    for current in sys.argv[3:] or drivers:
        try:
            CLIENTS[0].flushall()
            done(drivers[current]())
            print(f"{current}\tok", flush=True)
        except Exception as error:
            traceback.print_exc()
            print(f"{current}\tFAIL {error!r}", flush=True)
