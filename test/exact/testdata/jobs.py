# SPDX-License-Identifier: Apache-2.0
"""jobs.py celery|rq N: enqueues N jobs, then works. With ENQUEUE_FROM it only enqueues, from that number on."""
import os
import sys

import redis
from celery import Celery
from rq import Queue, SimpleWorker

URL = "redis://127.0.0.1:6379/0"
conn = redis.from_url(URL)
app = Celery("jobs", broker=URL, backend=URL)


def record(queue, n):
    conn.rpush("done:" + queue, n)


task = app.task(name="record")(record)

if __name__ == "__main__":
    first = int(os.environ.get("ENQUEUE_FROM", 0))
    jobs = range(first, first + int(sys.argv[2]))
    if sys.argv[1] == "celery":
        for n in jobs:
            task.delay("celery", n)
        if not first:
            app.worker_main(["worker", "--pool=solo"])
    else:
        queue = Queue(connection=conn)
        for n in jobs:
            queue.enqueue("jobs.record", "rq", n)
        if not first:
            SimpleWorker([queue], connection=conn).work(logging_level="WARNING")
