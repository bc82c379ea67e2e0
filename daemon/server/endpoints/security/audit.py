"""Reads the audit logs of all servers of the region. Each has only the requests that it has answered itself."""

import asyncio
from pathlib import Path

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.api import catalog as api
from daemon.model.errors import EncampError
from daemon.model.server import ServerRecord
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
lazy from daemon.server.audit.files import read

#: how long another server may take.
READ_S = 3.0


class AuditEndpoints(Endpoints):
    """Handlers about the audit log."""

    @handles(api.AUDIT_READ)
    async def read(self, request: api.AuditRequest, call: Call) -> api.AuditResponse:
        """The lines of each server, or why they are missing."""
        me = self._parts.directory.record(self._log)
        asked = api.AuditRequest(count=request.count, after=request.after)

        async def of(server: ServerRecord) -> api.AuditLines:
            found: api.AuditLines
            try:
                if server is me:
                    found = await self.own(asked, call)
                else:
                    connection = await self._parts.peers.at(server.rpc_address)
                    found = await connection.call(api.AUDIT_READ_OWN, asked, timeout_s=READ_S)
            except EncampError as error:
                found = api.AuditLines(problem=f"it cannot be reached: {error}")
            return replace(found, server_id=server.id, name=server.name or server.id[:8])

        others = [each for each in self._context.state.servers() if each.id != me.id]
        found = await asyncio.gather(*map(of, [me, *others]))
        return api.AuditResponse(index=self._context.state.index, servers=tuple(found))

    @handles(api.AUDIT_READ_OWN)
    async def own(self, request: api.AuditRequest, call: Call) -> api.AuditLines:
        """The lines of this server."""
        if not self._config.audit.enabled:
            return api.AuditLines(
                problem="its audit log is off; set `audit { enabled = true }`, and restart it"
            )
        try:
            return await in_thread(
                read, Path(self._config.audit.path), request.count, request.after.get(self._log.server_id)
            )
        except OSError as error:
            return api.AuditLines(problem=f"it cannot read {self._config.audit.path}: {error.strerror}")
