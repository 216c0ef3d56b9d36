# SPDX-License-Identifier: Apache-2.0
"""A Celery worker, or a caller that waits for a result of 20 MB."""
import sys

from celery import Celery

app = Celery("large", broker="redis://", backend="redis://")


@app.task(name="fill")
def fill(size):
    return "x" * size


if sys.argv[1] == "work":
    app.worker_main(["worker", "--pool=solo"])
else:
    print("returned", len(fill.delay(20_000_000).get(timeout=100)))
