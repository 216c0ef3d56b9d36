# SPDX-License-Identifier: Apache-2.0
"""Locks."""

from concurrent.futures import ThreadPoolExecutor

from scenarios import CLIENTS, URLS, check, driver, lock, race


@driver("redis-py-lock")
def _():
    a, b = (client.lock("job", timeout=60) for client in CLIENTS)
    lock(a, b, lambda x: x.acquire(blocking=False))
    with a:
        check("extended", [a.extend(600), CLIENTS[1].ttl("job") > 600], [True, True])
        check("reacquired", [a.reacquire(), CLIENTS[1].ttl("job") <= 60], [True, True])


@driver("redlock-py")
def _():
    from redlock import Redlock

    a, b = (Redlock([url], retry_count=1) for url in URLS)
    held = a.lock("job", 60_000)
    check("exclusive", [bool(held), b.lock("job", 60_000)], [True, False])
    a.unlock(held)
    check("released", bool(b.lock("job", 60_000)), True)

    def play(host, meet):
        meet()
        won = (a, b)[host].lock("raced", 60_000)
        meet()
        if won:
            (a, b)[host].unlock(won)
        return bool(won)

    race("owners", 1, play)


@driver("pottery")
def _():
    from pottery import Redlock

    a, b = (Redlock(key="job", masters={client}, auto_release_time=60) for client in CLIENTS)
    lock(a, b, lambda x: x.acquire(blocking=False))


@driver("python-redis-lock")
def _():
    from redis_lock import Lock

    a, b = (Lock(client, "job", expire=60) for client in CLIENTS)
    lock(a, b, lambda x: x.acquire(blocking=False))
    with ThreadPoolExecutor() as pool:
        with a:
            waiter = pool.submit(b.acquire, timeout=30)
            a.extend(600)
        check("handed over", waiter.result(), True)


@driver("sherlock")
def _():
    from sherlock import RedisLock

    a, b = (RedisLock("job", client=client, expire=60) for client in CLIENTS)
    lock(a, b, lambda x: x.acquire(blocking=False))
