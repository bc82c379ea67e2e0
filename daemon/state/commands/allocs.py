"""Commands about allocations and their services. Pure."""

from typing import ClassVar

from daemon.model.alloc import AllocHealth, DesiredTransition, NetworkStatus
from daemon.model.base import Strict
from daemon.model.enums import ClientStatus
from daemon.model.monitoring.condition import Condition
from daemon.model.networking.ingress import ServedPages
from daemon.model.networking.service import ServiceInstance
from daemon.model.scheduling.disruption import Grant
from daemon.model.scheduling.evaluation import Evaluation
from daemon.state.commands.base import Command


class ClientUpdate(Strict, frozen=True, kw_only=True):
    """A node's report about one of its allocations."""

    alloc_id: str
    client_status: ClientStatus
    client_description: str = ""
    #: packed (see task_packing), as every server stores them. Empty: unchanged.
    task_states: bytes = b""
    condition: Condition | None = None
    health: AllocHealth | None = None
    #: the deployment for which health was judged; None: not said.
    deployment_id: str | None = None
    network_status: NetworkStatus | None = None
    #: all instances of its services; None: unchanged.
    services: tuple[ServiceInstance, ...] | None = None


class AllocClientUpdate(Command, frozen=True, kw_only=True):
    """A batch of reports from one node. Reports about unknown allocations are dropped."""

    node_id: str
    updates: tuple[ClientUpdate, ...]
    evaluations: tuple[Evaluation, ...] = ()


class AllocTransition(Command, frozen=True, kw_only=True):
    """Ask the scheduler to move or replace allocations."""

    transitions: dict[str, DesiredTransition]
    evaluations: tuple[Evaluation, ...] = ()


class AllocsProbed(Command, frozen=True, kw_only=True):
    """These allocations have responded to an ingress node, or none can ask them."""

    alloc_ids: tuple[str, ...]
    #: the rows that their responses have changed.
    served_pages: tuple[ServedPages, ...] = ()

    newer: ClassVar[dict[str, int]] = {"served_pages": 7}


class DisruptionGrant(Command, frozen=True, kw_only=True):
    """Count allocations as stopping, before something other than a plan stops or restarts them."""

    namespace: str
    #: by job id, and then by allocation id.
    grants: dict[str, dict[str, Grant]]
    #: the index at which the budget has allowed this.
    budget_index: int


class ServiceDelete(Command, frozen=True, kw_only=True):
    """Remove one instance by hand. It comes back when its node reports a change of it."""

    namespace: str
    name: str
    id: str
