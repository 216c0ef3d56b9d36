# SPDX-License-Identifier: Apache-2.0
"""jobs.py celery|huey|dramatiq|arq|faststream|taskiq produce|work|hold|claim: see ../queues_test.go."""
import asyncio
import os
import sys

library, role = sys.argv[1:]


def say(text):
    os.write(1, f"{text}\n".encode())  # one write, as workers have threads, and Celery replaces sys.stdout


def record(job):
    say(f"ran {job}")


def celery():
    from celery import Celery

    app = Celery("jobs", broker="redis://")
    task = app.task(name="record")(record)
    return task.delay, lambda: app.worker_main(["worker", "--pool=solo"])


def huey():
    from huey import RedisHuey

    queue = RedisHuey("jobs")
    return queue.task()(record), lambda: queue.create_consumer().run()


def dramatiq():
    from dramatiq import Worker, actor, get_broker

    def work():
        Worker(get_broker()).start()
        sys.stdin.read()

    return actor(record).send, work


def arq():
    from arq import Worker, create_pool, func

    async def run(_, job):
        record(job)

    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    pool = loop.run_until_complete(create_pool())
    return lambda job: loop.run_until_complete(pool.enqueue_job("record", job)), lambda: Worker([func(run, name="record")]).run()


async def record_or_hold(job: str):
    if role == "hold":
        say(f"took {job}")
        await asyncio.Event().wait()
    record(job)


def faststream():
    from faststream.redis import RedisBroker, StreamSub

    broker = RedisBroker()
    if role != "produce":
        claiming = {"min_idle_time": 1000} if role == "claim" else {}
        stream = StreamSub("jobs", group="workers", consumer=f"worker-{os.getpid()}", **claiming)
        broker.subscriber(stream=stream)(record_or_hold)
    loop = asyncio.new_event_loop()
    loop.run_until_complete(broker.start())
    return lambda job: loop.run_until_complete(broker.publish(job, stream="jobs")), loop.run_forever


def taskiq():
    from taskiq.api import run_receiver_task
    from taskiq_redis import RedisStreamBroker

    claiming = {"idle_timeout": 1000} if role == "claim" else {}
    broker = RedisStreamBroker("redis://localhost", **claiming)
    task = broker.task("record")(record_or_hold)
    loop = asyncio.new_event_loop()
    loop.run_until_complete(broker.startup())
    return lambda job: loop.run_until_complete(task.kiq(job)), lambda: loop.run_until_complete(run_receiver_task(broker))


enqueue, work = {f.__name__: f for f in (celery, huey, dramatiq, arq, faststream, taskiq)}[library]()
say("ready")
if role == "produce":
    for line in sys.stdin:
        enqueue(line.strip())
        say(f"accepted {line.strip()}")
else:
    work()
