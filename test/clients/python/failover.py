# SPDX-License-Identifier: Apache-2.0
# A client of TestClientFailover. The type failoverClient describes its behaviour.
import itertools
import os
import sys
import threading
import time
from collections.abc import Callable

import redis
import redis.cluster

PACE = 0.3
mode, key, password, *addresses = sys.argv[1:]
hosts = [(host, int(port)) for host, port in (a.split(":") for a in addresses)]


def say(word: str, value: object) -> None:
    os.write(1, f"{word} {value}\n".encode())  # one write, so that the lines of threads do not mix


def connect() -> redis.Redis | redis.RedisCluster:
    if mode == "sentinel":
        return redis.Sentinel(hosts, min_other_sentinels=1).master_for("mymaster", password=password)
    if mode == "cluster":
        return redis.RedisCluster(startup_nodes=[redis.cluster.ClusterNode(*h) for h in hosts], password=password)
    return redis.Redis(*hosts[0], password=password)


def listen(client: redis.Redis | redis.RedisCluster) -> None:
    while True:
        try:
            with client.pubsub(ignore_subscribe_messages=True) as subscriber:
                subscriber.subscribe(key)
                for message in subscriber.listen():
                    say("message", message["data"].decode())
        except Exception as e:
            say("error", repr(e))
        time.sleep(PACE)


def write(send: Callable[[str, int], int]) -> None:
    for n in itertools.count():
        time.sleep(PACE)
        try:
            send("SADD", n)
            say("acked", n)
            say("read" if send("SISMEMBER", n) else "lost", n)
        except Exception as e:
            say("error", repr(e))


def run_celery() -> None:
    """Each command is a task, which passes through the broker, a worker and the result backend."""
    import celery

    url = ";".join(f"sentinel://:{password}@{a}" for a in addresses)
    app = celery.Celery(broker=url, backend=url)
    options = {"master_name": "mymaster", "socket_timeout": 5}
    app.conf.update(broker_transport_options=options, result_backend_transport_options=options, redis_socket_timeout=5)

    @app.task(name="send")
    def send(command: str, n: int) -> int:
        return app.backend.client.execute_command(command, key, n)

    def through_worker(command: str, n: int) -> int:
        return send.delay(command, n).get(timeout=5, disable_sync_subtasks=False)

    threading.Thread(target=write, args=[through_worker], daemon=True).start()
    app.worker_main(["--quiet", "worker", "--pool=solo"])


if mode == "celery":
    run_celery()
else:
    writer = connect()
    # Threads that share a Sentinel object can corrupt its list of addresses. A Cluster client must be
    # shared, because only ordinary commands make it reload the slot map.
    listener = connect() if mode == "sentinel" else writer
    threading.Thread(target=listen, args=[listener], daemon=True).start()
    write(lambda command, n: writer.execute_command(command, key, n))
