"""What the rest of the node sees of the private network. Nothing more is loaded until that is turned on."""

from collections.abc import Callable, Collection, Mapping

from daemon.aio.threads import in_thread
from daemon.api.base import IdQuery
from daemon.api.private_network import (
    NODE_NETWORK_CHECK,
    NODE_NETWORK_STATUS,
    NodeNetworkCheckRequest,
    NodeNetworkResponse,
)
from daemon.model.networking.private_network import NetworkSettings
from daemon.model.node import Node
from daemon.node.config import NodeConfig
from daemon.node.identity import Identity
from daemon.node.network.detours import Detours
from daemon.node.network.networks import AllocNetwork
from daemon.node.ports import ServerPort
from daemon.rpc.dispatch import Call, handles
lazy from daemon.node.network.private.feed import Feed
lazy from daemon.node.network.private.files import why_unable
lazy from daemon.node.network.private.local import Runner
lazy from daemon.node.network.private.member import PrivateNetwork, Surroundings
lazy from daemon.node.runner.taskconfig import Placed


class PrivateNetworkFront:
    """Owned by the node agent. `restore` comes before allocations resume."""

    def __init__(
        self,
        config: NodeConfig,
        identity: Identity,
        server: ServerPort,
        runners: Mapping[str, Runner],
        *,
        state_index: Callable[[], int],
        main_address: Callable[[], str],
        bridge_problem: Callable[[], str],
        on_change: Callable[[], None],
    ) -> None:
        self._config = config
        self._identity = identity
        self._server = server
        self._runners = runners
        self._state_index = state_index
        self._main_address = main_address
        self._bridge_problem = bridge_problem
        self._on_change = on_change
        self._member: PrivateNetwork | None = None
        self.detours = Detours()

    def restore(self, alloc_ids: Collection[str]) -> None:
        """Go on with the network of an earlier agent, for these allocations."""
        if self._config.private_network_path.exists():
            self._started(alloc_ids)

    def heard(self, is_enabled: bool) -> None:
        """Take what the servers say with the node's allocations. A member learns of the end by itself."""
        if is_enabled:
            self._started(self._runners)

    def _started(self, alloc_ids: Collection[str]) -> PrivateNetwork:
        if self._member is None:
            self._member = PrivateNetwork(
                Surroundings(
                    config=self._config,
                    node_id=self._identity.node_id,
                    feed=Feed(self._identity, self._server, self._state_index),
                    runners=self._runners,
                    detours=self.detours,
                    main_address=self._main_address,
                    bridge_problem=self._bridge_problem,
                    on_change=self._on_change,
                )
            )
            self._member.start(alloc_ids)
        return self._member

    async def attach(self, placed: Placed, network: AllocNetwork) -> AllocNetwork:
        """Connect an allocation that has its link to the bridge. Raises: NetworkProblem."""
        return await self._started(self._runners).attach(placed, network)

    async def detach(self, alloc_id: str) -> None:
        if self._member is not None:
            await self._member.detach(alloc_id)

    def wake(self) -> None:
        """An allocation has changed."""
        if self._member is not None:
            self._member.wake()

    def addresses_by_alias(self, placed: Placed) -> dict[str, tuple[str, ...]]:
        return self._member.addresses_by_alias(placed) if self._member is not None else {}

    @property
    def settings(self) -> NetworkSettings | None:
        """None unless the node is a member."""
        return self._member.settings if self._member is not None else None

    def advertise(self, node: Node) -> Node:
        return self._member.advertise(node) if self._member is not None else node

    @handles(NODE_NETWORK_CHECK)
    async def check(self, request: NodeNetworkCheckRequest, call: Call) -> NodeNetworkResponse:
        problem = self._bridge_problem() or await in_thread(why_unable, self._config, request.settings)
        return NodeNetworkResponse(problem=problem)

    @handles(NODE_NETWORK_STATUS)
    async def status(self, request: IdQuery, call: Call) -> NodeNetworkResponse:
        if self._member is None:
            return NodeNetworkResponse(problem="it has not joined yet")
        return self._member.status()

    async def close(self, *, removes_router: bool) -> None:
        if self._member is not None:
            await self._member.close(removes_router=removes_router)
