"""Network.*, and the calls with which nodes follow the private network."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

from daemon.aio.scope import run_all
from daemon.api import catalog as api
from daemon.api.operation import Operation
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, EncampError
from daemon.model.networking.addresses import parse_ip
from daemon.model.networking.private_network import MEMBERS_MAX, NetworkSettings, check_settings
from daemon.model.node import Node
from daemon.model.resources import PRIVATE_MODE
from daemon.model.wording import some_names
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import authenticate
from daemon.server.endpoints.base import Endpoints
from daemon.server.nodes.network_maps import version_of
from daemon.server.nodes.network_reports import entry_for
from daemon.server.queries import WAIT_MAX_S
from daemon.state.commands import NetworkDisable, NetworkEnable
from daemon.state.state import State

_NODE_S = 5.0
_AT_ONCE = 64
_NAMED_MAX = 10


class PrivateNetworkEndpoints(Endpoints):
    """The handlers."""

    @handles(api.NETWORK_ENABLE)
    async def enable(self, request: api.NetworkEnableRequest, call: Call) -> api.NetworkEnableResponse:
        """Ask every node first, and change nothing if one cannot take part. Raises: InvalidInput, Conflict."""
        state = self._context.state
        running = state.private_network.settings
        usual = running or NetworkSettings()
        settings = NetworkSettings(subnet=request.subnet or usual.subnet, port=request.port or usual.port)
        check_settings(settings)
        left_out = await self._left_out(settings, request, call) if running is None else []
        entry = NetworkEnable(time_ns=self._context.clock.now_ns(), settings=settings)
        changes = await self._context.propose(entry)
        return api.NetworkEnableResponse(
            index=changes.index,
            subnet=settings.subnet,
            port=settings.port,
            was_enabled=running is not None,
            left_out=tuple(left_out),
        )

    async def _left_out(
        self, settings: NetworkSettings, request: api.NetworkEnableRequest, call: Call
    ) -> list[api.NodeObstacle]:
        """The nodes that cannot take part now. Raises Conflict for one that is running, unless forced."""
        nodes = self._nodes()
        if len(nodes) > MEMBERS_MAX:
            raise Conflict(
                f"the private network is for at most {MEMBERS_MAX} nodes, and there are {len(nodes)}"
            )
        for node in nodes:
            _check_outside(settings, node)
        check = api.NodeNetworkCheckRequest
        answers = await self._ask(
            nodes, api.NODE_NETWORK_CHECK, lambda id_: check(id=id_, settings=settings), call
        )
        unable = [node for node in nodes if answers[node.id].problem]
        running = [node for node in unable if not node.lost]
        if running and not request.force:
            lines = [f"\n  {node.name}: {answers[node.id].problem}" for node in running[:_NAMED_MAX]]
            raise Conflict(
                f"nothing was changed, because {len(running)} of {len(nodes)} nodes cannot take part; with -force, "
                f"the others go ahead:{''.join(lines)}"
            )
        return [
            api.NodeObstacle(node_id=node.id, name=node.name, reason=answers[node.id].problem)
            for node in unable
        ]

    @handles(api.NETWORK_DISABLE)
    async def disable(self, request: api.NetworkDisableRequest, call: Call) -> api.Empty:
        """Raises: Conflict, while jobs use it."""
        if self._context.state.private_network.settings is None:
            return api.Empty(index=self._context.state.index)
        if not request.force:
            _check_none_behind_nat(self._context.state)
        return await self._commit(NetworkDisable(time_ns=self._context.clock.now_ns()))

    @handles(api.NETWORK_STATUS)
    async def status(self, request: api.Query, call: Call) -> api.NetworkStatusResponse:
        """Ask the nodes about their pairs."""
        state = self._context.state
        settings = state.private_network.settings
        if settings is None:
            return api.NetworkStatusResponse(index=state.index)
        nodes = self._nodes()
        answers = await self._ask(nodes, api.NODE_NETWORK_STATUS, lambda id_: api.IdQuery(id=id_), call)
        return api.NetworkStatusResponse(
            index=state.index,
            is_enabled=True,
            subnet=settings.subnet,
            port=settings.port,
            nodes=tuple(self._node_status(settings, node, answers[node.id]) for node in nodes),
        )

    def _node_status(
        self, settings: NetworkSettings, node: Node, answer: api.NodeNetworkResponse
    ) -> api.NetworkNodeStatus:
        member = self._context.state.private_network.member(node.id)
        if member is None:
            return api.NetworkNodeStatus(
                node_id=node.id, name=node.name, is_down=node.lost, problem=answer.problem
            )
        return api.NetworkNodeStatus(
            node_id=node.id,
            name=node.name,
            subnet=str(settings.part(member.peer.slot)),
            implementation=answer.implementation,
            endpoints=member.peer.endpoints,
            is_behind_nat=member.peer.is_behind_nat,
            is_down=node.lost,
            problem=answer.problem,
            allocations=len(member.attachments),
            pairs=answer.pairs,
        )

    def _nodes(self) -> list[Node]:
        return sorted(self._context.state.nodes(), key=lambda node: (node.name, node.id))

    async def _ask(
        self,
        nodes: Sequence[Node],
        operation: Operation[Any, api.NodeNetworkResponse],
        request_for: Callable[[str], Any],
        call: Call,
    ) -> dict[str, api.NodeNetworkResponse]:
        """By node id. For a node that cannot be asked, `problem` says why."""
        answers = {}
        turns = asyncio.Semaphore(_AT_ONCE)

        async def ask(node: Node) -> None:
            if node.lost:
                problem = f"it is {node.status}"
            else:
                try:
                    async with turns, asyncio.timeout(_NODE_S):
                        answers[node.id] = await self._to_node.ask(
                            operation, request_for(node.id), node, call
                        )
                    return
                except (EncampError, TimeoutError) as error:
                    problem = f"its agent does not respond: {str(error) or 'the time is up'}"
            answers[node.id] = api.NodeNetworkResponse(problem=problem)

        await run_all("private network", map(ask, nodes))
        return answers

    # for nodes

    @handles(api.NODE_WATCH_NETWORK)
    async def watch(self, request: api.NetworkWatchRequest, call: Call) -> api.NetworkWatchResponse:
        """Wait for a map that the node does not have. Raises: NotFound, PermissionDenied, Unavailable."""
        context = self._context
        await context.catch_up(request.known_index)
        until_s = context.clock.mono_s() + min(WAIT_MAX_S, request.max_query_time_ns / NS_PER_S)
        while True:
            authenticate(context.state, request.node_id, request.secret_id)
            maps = self._parts.network_maps.current
            directory = maps.directory(request.node_id)
            directory_version = version_of(directory)
            has_new_roster = maps.roster_version != request.roster_version
            has_new_directory = directory_version != request.directory_version
            left_s = until_s - context.clock.mono_s()
            if has_new_roster or has_new_directory or left_s <= 0:
                break
            await self._parts.network_maps.changed.wait_past(self._parts.network_maps.changed.value, left_s)
        return api.NetworkWatchResponse(
            index=context.state.index,
            roster_version=maps.roster_version,
            directory_version=directory_version,
            roster=maps.roster if has_new_roster else None,
            directory=directory if has_new_directory else None,
        )

    @handles(api.NODE_REPORT_NETWORK)
    async def report(self, request: api.NetworkReportRequest, call: Call) -> api.Empty:
        """Raises: NotFound, PermissionDenied, InvalidInput, Conflict."""
        state = self._context.state
        authenticate(state, request.node_id, request.secret_id)
        entry = entry_for(state, request, self._context.clock.now_ns())
        if entry is not None:
            await self._context.propose(entry)
        return api.Empty(index=state.index)


def _check_none_behind_nat(state: State) -> None:
    """Routes and the mesh may have no other way to such a node. Raises: Conflict."""
    network = state.private_network
    if network.users():
        return  # the log entry refuses that, which no -force changes
    names = set()
    for member in network.members():
        for alloc in state.allocs_by_node(member.peer.node_id) if member.peer.is_behind_nat else ():
            group = state.volumes.group_of(alloc)
            if group is not None and not alloc.terminal and (group.routed or group.connects):
                names.add(f"{alloc.job_id}@{alloc.namespace}")
    if names:
        raise Conflict(
            f"the private network stays on, because routes or the mesh reach jobs on nodes behind NAT through it: "
            f"{some_names(list(names))}; move or stop them, or add -force"
        )


def _check_outside(settings: NetworkSettings, node: Node) -> None:
    """Even a node that takes no part must stay reachable for the others. Raises: Conflict."""
    for network in node.node_resources.networks:
        address = parse_ip(network.ip)
        # the record may be from just before the network was turned off
        if network.mode != PRIVATE_MODE and address is not None and address in settings.range:
            raise Conflict(
                f"nothing was changed, because node {node.name} has the address {address} in {settings.subnet}; "
                "choose another range with -subnet"
            )
