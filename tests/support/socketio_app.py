"""`python3 socketio_app.py PORT`: a socket.io server. With a URL instead, 20 clients print who has responded."""

import asyncio
import os
import sys

import socketio
from aiohttp import web


async def ask(url):
    for _ in range(20):
        client = socketio.AsyncClient(reconnection=False)
        await client.connect(url, wait_timeout=20)
        print(await client.call("who"))
        await client.disconnect()


if sys.argv[1].startswith("http"):
    asyncio.run(ask(sys.argv[1]))
else:
    server = socketio.AsyncServer()
    server.on("who", lambda _: os.environ["NOMAD_ALLOC_ID"])
    application = web.Application()
    server.attach(application)
    web.run_app(application, port=int(sys.argv[1]))
