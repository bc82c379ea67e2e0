"""What an agent reports about its own machine to `encamp cluster status`."""

import asyncio
import shutil
import time
from collections.abc import Callable
from pathlib import Path

from msgspec.structs import replace

from daemon.agent.http_listener import HttpListener
from daemon.agent.runs import Runs
from daemon.api import catalog as api
from daemon.config.settings import AgentConfig
from daemon.model.node import BEHIND_NAT
from daemon.node.disk.probe import DiskProbe
from daemon.rpc.dispatch import Call, handles
from daemon.rpc.probe import unreachable
from plugins.loops import failing_loops
lazy from daemon.node.agent import NodeAgent
lazy from daemon.node.host.examine import examine
lazy from daemon.node.host.ports import port_notes
lazy from daemon.server.server import Server

_EXAMINE_S = 1.5


class NodeDiagnosis:
    """The part that all agents have."""

    def __init__(
        self,
        config: AgentConfig,
        data_dir: Path,
        http: HttpListener,
        runs: Runs,
        node: Callable[[], NodeAgent | None],
    ) -> None:
        self._runs = runs
        self._config = config
        self._examination: asyncio.Future[None] | None = None
        self._host_notes: tuple[api.HostNote, ...] = ()
        self._node = node
        self._disks = DiskProbe()
        self._data_dir = data_dir
        self._http = http

    @handles(api.NODE_DIAGNOSE)
    async def diagnose(self, request: api.IdQuery, call: Call) -> api.Diagnosis:
        """The clock, disks, loops and certificate of this agent."""
        disk = await asyncio.to_thread(shutil.disk_usage, self._data_dir)
        node = self._node()
        paths = dict.fromkeys([str(self._data_dir), *(node.data_paths() if node else ())], False)
        own = await self._disks.measure(paths)
        known = {(each.device, each.total_bytes) for each in own}
        of_volumes = node.volume_disks.disks if node else ()
        return api.Diagnosis(
            disks=(
                *own,
                *(
                    each
                    for each in of_volumes
                    if each.problem or (each.device, each.total_bytes) not in known
                ),
            ),
            host_notes=await self._examine_host(node),
            crashes=self._runs.crashes,
            failing_loops=failing_loops(),
            faults=node.faults.current() if node else (),
            disk_free_bytes=disk.free,
            disk_total_bytes=disk.total,
            certificate_expires_ns=self._http.certificate_expires_ns(),
            certificate_is_automatic=self._http.renewal is not None,
            http_problem=self._http.problem,
            wall_ns=time.time_ns(),
        )

    async def _examine_host(self, node: NodeAgent | None) -> tuple[api.HostNote, ...]:
        """The last notes, if a firewall's program is slow: that must not make the agent look unresponsive."""
        config = self._config
        if config.dev or (node is not None and not node.ready.is_set()):
            return ()
        address = node.node.attributes.get("unique.network.ip-address", "") if node else config.bind_addr
        mapped, published = node.port_mappings() if node else ([], [])
        private = node.private_mappings() if node else frozenset()
        has_ipv6 = bool(config.client.bridge_network_subnet_ipv6)
        network = node.private_network.settings if node else None
        is_behind_nat = node is not None and BEHIND_NAT in node.node.attributes

        def work() -> None:
            notes = [
                *examine(config, address, network, is_behind_nat=is_behind_nat),
                *port_notes(mapped, published, private, has_ipv6=has_ipv6),
            ]
            self._host_notes = tuple(notes)

        if self._examination is None or self._examination.done():
            self._examination = asyncio.get_running_loop().run_in_executor(None, work)
        await asyncio.wait([self._examination], timeout=_EXAMINE_S)
        return self._host_notes


class ServerDiagnosis:
    """Adds what only a server has."""

    def __init__(self, common: NodeDiagnosis, server: Server) -> None:
        self._common = common
        self._server = server

    @handles(api.AGENT_DIAGNOSE)
    async def diagnose(self, request: api.DiagnoseRequest, call: Call) -> api.Diagnosis:
        """The clock is read last, because the caller compares it with the time of the response."""
        backups, closed = self._server.backups, await unreachable(request.listeners)
        common: api.Diagnosis = await self._common.diagnose(api.IdQuery(id=""), call)
        blobs = self._server.blobs.running if self._server.blobs is not None else None
        return replace(
            self._server.diagnosed(common),
            unreachable=closed,
            # the leader reads its own
            faults=() if self._server.context.is_leader() else self._server.context.faults.current(),
            token_use=dict(self._server.acl.token_use),
            settings=self._server.config.inherited,
            writes_snapshots=backups is not None,
            newest_snapshot_ns=backups.newest_ns if backups else 0,
            snapshot_problem=backups.problem if backups else "",
            lost_uploads=blobs.keeper.lost_uploads() if blobs and self._server.context.is_leader() else (),
            upload_problem=blobs.keeper.problem() if blobs else "",
        )
