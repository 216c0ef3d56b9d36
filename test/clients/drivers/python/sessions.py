# SPDX-License-Identifier: Apache-2.0
"""Session stores."""

from scenarios import CLIENTS, URLS, check, django_setup, done, driver


@driver("django-sessions")
def _():
    django_setup()
    from django.conf import settings
    from django.contrib.sessions.backends.cache import SessionStore

    def session(host, key=None):
        settings.SESSION_CACHE_ALIAS = f"sessions{host}"
        return SessionStore(key)

    login = session(0)
    login["user"] = "anna"
    login.save()
    check("logged in", session(1, login.session_key).get("user"), "anna")
    session(1, login.session_key).flush()
    check("logged out", session(0, login.session_key).get("user"), None)


@driver("flask-session")
def _():
    from flask import Flask, session
    from flask_session import Session

    def host(client):
        app = Flask("app")
        app.config.update(SESSION_TYPE="redis", SESSION_REDIS=client)
        Session(app)
        app.add_url_rule("/login", "login", lambda: session.setdefault("user", "anna"))
        app.add_url_rule("/logout", "logout", lambda: session.pop("user", "none"))
        return app.test_client(use_cookies=False)

    a, b = map(host, CLIENTS)
    headers = {"Cookie": a.get("/login").headers["Set-Cookie"].split(";")[0]}
    check("logged in", b.get("/logout", headers=headers).text, "anna")
    check("logged out", a.get("/logout", headers=headers).text, "none")


@driver("starsessions")
def _():
    from redis.asyncio import from_url
    from starsessions.stores.redis import RedisStore

    a, b = (RedisStore(connection=from_url(url)) for url in URLS)
    done(a.write("id", b"anna", lifetime=600, ttl=600))
    check("logged in", b.read("id", 600), b"anna")
    done(b.remove("id"))
    check("logged out", a.read("id", 600), b"")


@driver("aiohttp-session")
async def _():
    from aiohttp.test_utils import make_mocked_request
    from aiohttp.web import Response
    from aiohttp_session.redis_storage import RedisStorage
    from redis.asyncio import from_url

    a, b = (RedisStorage(from_url(url), cookie_name="id", max_age=600) for url in URLS)
    session, response = await a.new_session(), Response()
    session["user"] = "anna"
    await a.save_session(make_mocked_request("GET", "/"), response, session)
    request = make_mocked_request("GET", "/", headers={"Cookie": "id=" + response.cookies["id"].value})
    session = await b.load_session(request)
    check("logged in", session.get("user"), "anna")
    session.invalidate()
    await b.save_session(request, Response(), session)
    check("logged out", (await a.load_session(request)).get("user"), None)


@driver("beaker")
def _():
    from beaker.session import Session

    def session(host, key=None):
        return Session({}, id=key, use_cookies=False, type="ext:redis", url=URLS[host], timeout=600)

    login = session(0)
    login["user"] = "anna"
    login.save()
    other = session(1, login.id)
    check("logged in", other.pop("user"), "anna")
    other.save()
    check("logged out", session(0, login.id).get("user"), None)
