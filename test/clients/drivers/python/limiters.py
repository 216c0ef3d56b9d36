# SPDX-License-Identifier: Apache-2.0
"""Rate limiters."""

import time

from scenarios import CLIENTS, URLS, check, driver, limit


@driver("limits")
def _():
    from limits import parse, storage, strategies

    rate = parse("3/year")
    for name, strategy in sorted(strategies.STRATEGIES.items()):
        a, b = (strategy(storage.storage_from_string(url)) for url in URLS)
        limit([a, b], lambda host: host.hit(rate, name))
        check(name + " remaining", b.get_window_stats(rate, name).remaining, 0)
        a.storage.reset()
        check(name + " reset", b.test(rate, name), True)


@driver("flask-limiter")
def _():
    from flask import Flask
    from flask_limiter import Limiter

    def host(url):
        app = Flask("app")
        Limiter(lambda: "anna", app=app, storage_uri=url, default_limits=["3/hour"])
        app.add_url_rule("/", "index", lambda: "page")
        return app.test_client()

    limit([host(url) for url in URLS], lambda app: {200: True, 429: False}[app.get("/").status_code])


@driver("slowapi")
def _():
    from slowapi import Limiter
    from starlette.applications import Starlette
    from starlette.responses import Response
    from starlette.routing import Route
    from starlette.testclient import TestClient

    def host(url):
        @Limiter(lambda: "anna", storage_uri=url).limit("3/hour")
        def index(request):
            return Response("page")

        return TestClient(Starlette(routes=[Route("/", index)]))

    limit([host(url) for url in URLS], lambda app: {200: True, 429: False}[app.get("/").status_code])


@driver("pyrate-limiter")
def _():
    from pyrate_limiter import Duration, Rate, RateItem, RedisBucket

    a, b = (RedisBucket.init([Rate(3, Duration.HOUR)], client, "logins") for client in CLIENTS)
    now = int(time.time() * 1000)
    limit([a, b], lambda bucket: bucket.put(RateItem("anna", now)))
    check("leaked", [b.leak(now + 7_200_000), a.count()], [3, 0])
