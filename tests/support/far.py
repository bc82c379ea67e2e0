"""A relay that puts a server far away from its clients, and counts their round trips."""

import asyncio
import threading
import time
from contextlib import AbstractContextManager, closing, suppress


class Far(AbstractContextManager):
    """It listens at `port` of the loopback interface. The bandwidth has no limit."""

    def __init__(self, host, port, round_trip_s=0.08):
        self._target = host, port
        self._round_trip_s = round_trip_s
        #: the longest chain of responses of which each was asked for after the one before had arrived.
        self.round_trips = 0
        self._loop = asyncio.new_event_loop()
        self._server = self._loop.run_until_complete(
            asyncio.start_server(self._accept, "127.0.0.1", limit=1 << 22)
        )
        self.port = self._server.sockets[0].getsockname()[1]
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()

    def __exit__(self, *_):
        asyncio.run_coroutine_threadsafe(self._end(), self._loop).result(30)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(30)
        self._loop.close()

    async def _end(self):
        self._server.close()
        self._server.abort_clients()
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)

    async def _accept(self, reader, writer):
        # the handshake of TCP
        asked = self.round_trips + 1
        await asyncio.sleep(self._round_trip_s)  # sleep: the delay is its purpose
        self.round_trips = max(self.round_trips, asked)

        def arrive(depth):
            nonlocal asked
            asked = max(asked, depth)

        def come_back(depth):
            self.round_trips = max(self.round_trips, depth)

        with closing(writer), suppress(OSError, asyncio.CancelledError):
            far_reader, far_writer = await asyncio.open_connection(*self._target, limit=1 << 22)
            await asyncio.gather(
                self._carry(reader, far_writer, lambda: self.round_trips + 1, arrive),
                self._carry(far_reader, writer, lambda: asked, come_back),
            )

    async def _carry(self, reader, writer, depth_now, on_arrival):
        parts = asyncio.Queue(1024)

        async def read():
            with suppress(OSError):
                while data := await reader.read(1 << 22):
                    await parts.put((time.monotonic() + self._round_trip_s / 2, depth_now(), data))
            await parts.put(None)

        async with asyncio.TaskGroup() as tasks:
            reading = tasks.create_task(read())
            with closing(writer), suppress(OSError):
                while part := await parts.get():
                    due_s, depth, data = part
                    await asyncio.sleep(due_s - time.monotonic())  # sleep: as above
                    on_arrival(depth)
                    writer.write(data)
                    await writer.drain()
            reading.cancel()
