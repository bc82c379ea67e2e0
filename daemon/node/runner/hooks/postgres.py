"""The task hook of a group with `postgres`: starts its server under Patroni, and serves the socket of the store."""

import asyncio
from contextlib import closing, suppress
from functools import partial

import msgspec

from daemon.api.databases import BriefingResponse
from daemon.model.base import decode, encode
from daemon.model.errors import EncampError, InvalidInput
from daemon.model.storage.database import LEASE_S, SOCKET, Ask, Briefing
from daemon.model.template import Template
from daemon.node.runner.hooks.api_socket import listen_in
from daemon.node.runner.hooks.base import Running, TaskHook
from daemon.node.runner.taskconfig import Start
from daemon.postgres.runtime import LAUNCHER, MOUNT
from plugins.driver import Mount
from plugins.folder import Folder

_BRIEFING_PATH = "secrets/postgres.json"
_RETRY_S = 0.5
_ASK_BYTES_MAX = 256 * 1024
_REQUESTS_MAX = 16


class PostgresHook(TaskHook):
    """Its socket lives as long as an attempt, so a later agent serves it too."""

    async def prestart(self, start: Start) -> None:
        """Raises: HookError, OSError."""
        context = self.context
        placed = context.placed()
        assert placed.group.postgres is not None and placed.network is not None
        runtime = await context.deps.databases.runtime(placed.alloc.id)
        known = await self._await_briefing()
        [mount] = context.task.volume_mounts
        briefing = Briefing(
            member=known.member,
            password=known.password,
            address=placed.network.address,
            standby=placed.group.postgres.standby,
            strict=placed.group.postgres.strict,
            volume_path=context.interpolator(start.capabilities, start.delivered).text(mount.destination),
        )
        start.delivered.first += (known.password,)
        await context.write_token(_BRIEFING_PATH, msgspec.json.encode(briefing).decode(), Template(), None)
        start.mounts.append(Mount(host_path=str(runtime), task_path=MOUNT, read_only=True))
        start.launcher = LAUNCHER

    async def _await_briefing(self) -> BriefingResponse:
        """Without the servers, it could not run anyway, and a failed start would use up a restart."""
        tries = 0
        while True:
            tries += 1
            try:
                return await self.context.deps.databases.briefing(self.context.placed().alloc.id)
            except EncampError as error:
                if tries == 5:
                    self.context.note_missing_input(f"Missing: its role in the database: {error.message}")
            await asyncio.sleep(_RETRY_S)

    async def poststart(self, running: Running) -> None:
        context = self.context
        with Folder.at(context.layout.root) as root, root.reach((context.name, "secrets")) as secrets:
            listening = listen_in(secrets, SOCKET)
        serve = partial(self._serve, asyncio.Semaphore(_REQUESTS_MAX))
        async with await asyncio.start_unix_server(serve, sock=listening, cleanup_socket=False) as server:
            await server.serve_forever()

    async def _serve(
        self, places: asyncio.Semaphore, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        with closing(writer), suppress(OSError, InvalidInput):
            if places.locked():
                return
            async with places, asyncio.timeout(2 * LEASE_S):
                ask = decode(await _read_all(reader), Ask)
                writer.write(
                    encode(await self.context.deps.databases.ask(self.context.placed().alloc.id, ask))
                )
                await writer.drain()


async def _read_all(reader: asyncio.StreamReader) -> bytes:
    """Raises: InvalidInput."""
    try:
        await reader.readexactly(_ASK_BYTES_MAX)
    except asyncio.IncompleteReadError as end:
        return end.partial
    raise InvalidInput("the request is too large")
