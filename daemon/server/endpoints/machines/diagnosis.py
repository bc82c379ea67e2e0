"""Server.Diagnose: lets one server examine itself and its connections to the others."""

import asyncio
from contextlib import suppress

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.base import decode, encode
from daemon.model.errors import NotFound
from daemon.rpc.dispatch import Call, handles
from daemon.rpc.probe import PROBE_S
from daemon.server.endpoints.base import Endpoints
from daemon.server.places import exempt_jobs

_LISTENERS_S = 0.5


class DiagnosisEndpoints(Endpoints):
    """The agent of each server has the handler that examines it."""

    @handles(api.SERVER_DIAGNOSE)
    async def diagnose(self, request: api.IdQuery, call: Call) -> api.Diagnosis:
        """The diagnosis of the server with this id."""
        asked = api.DiagnoseRequest(listeners=await self._listeners_besides(request.id))
        diagnosis = await self._ask(request.id, asked)
        exempt = exempt_jobs(self._context.state, call.rights)
        return replace(diagnosis, token_use={}, faults=(), exempt_jobs=exempt)

    async def _listeners_besides(self, id_: str) -> tuple[str, ...]:
        others = await self._parts.peers.listeners(
            each for each in self._parts.directory.all().values() if each.id != id_
        )
        return tuple(address for each in others for address in each.listeners)

    async def examine(self, id_: str, is_server: bool) -> api.Diagnosis:
        """For alerts: the diagnosis of a node or a server."""
        if is_server:
            listeners: tuple[str, ...] = ()
            # a server that is down has an alert of its own, and must not delay the others
            with suppress(TimeoutError):
                listeners = await asyncio.wait_for(self._listeners_besides(id_), _LISTENERS_S)
            return await self._ask(id_, api.DiagnoseRequest(listeners=listeners))
        body = await self._parts.dispatcher.call(
            api.NODE_DIAGNOSE.name, encode(api.IdQuery(id=id_)), Caller(Role.LOCAL)
        )
        return decode(body, api.Diagnosis)

    async def _ask(self, id_: str, asked: api.DiagnoseRequest) -> api.Diagnosis:
        servers = self._parts.directory.all()
        if id_ == self._log.server_id:
            body = await self._parts.dispatcher.call(
                api.AGENT_DIAGNOSE.name, encode(asked), Caller(Role.LOCAL)
            )
            return decode(body, api.Diagnosis)
        if id_ not in servers:
            raise NotFound("server not found; `encamp server members -verbose` shows the ids")
        connection = await self._parts.peers.at(servers[id_].rpc_address)
        return await connection.call(api.AGENT_DIAGNOSE, asked, timeout_s=2 * PROBE_S)
