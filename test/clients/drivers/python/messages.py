# SPDX-License-Identifier: Apache-2.0
"""Message layers of web frameworks."""

import asyncio

from scenarios import CLIENTS, URLS, check, driver


async def subscribed(pattern):
    """redis-py does not wait for the reply to SUBSCRIBE. The runner bounds this loop."""
    while not CLIENTS[0].pubsub_channels(pattern):
        await asyncio.sleep(0.01)


@driver("channels-redis")
async def _():
    from channels_redis.core import RedisChannelLayer
    from channels_redis.pubsub import RedisPubSubChannelLayer

    for layer in RedisChannelLayer, RedisPubSubChannelLayer:
        a, b = (layer(hosts=[url]) for url in URLS)
        channel = await b.new_channel()
        await b.group_add("room", channel)
        if layer is RedisPubSubChannelLayer:
            await subscribed("*room")
        for text in "one", "two":
            received, _ = await asyncio.gather(b.receive(channel), a.group_send("room", {"type": text}))
            check(layer.__name__, received, {"type": text})
        await b.flush()


@driver("python-socketio")
async def _():
    from socketio import AsyncRedisManager, AsyncServer

    a, b = (AsyncServer(client_manager=AsyncRedisManager(url), async_mode="asgi") for url in URLS)
    sent = asyncio.Queue()
    b.eio.send_packet = lambda sid, packet: sent.put(packet.data)  # stands for the browser's connection
    b.manager.initialize()
    await b.enter_room(await b.manager.connect("browser", "/"), "room")
    await subscribed("socketio")
    await a.emit("news", "hello", room="room")
    check("emitted", await sent.get(), '2["news","hello"]')
    b.manager.thread.cancel()
