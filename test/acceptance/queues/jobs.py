# SPDX-License-Identifier: Apache-2.0
"""jobs.py celery|huey|dramatiq|arq produce|work: see ../queues_test.go."""
import asyncio
import os
import sys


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


enqueue, work = {"celery": celery, "huey": huey, "dramatiq": dramatiq, "arq": arq}[sys.argv[1]]()
say("ready")
if sys.argv[2] == "work":
    work()
else:
    for line in sys.stdin:
        enqueue(line.strip())
        say(f"accepted {line.strip()}")
