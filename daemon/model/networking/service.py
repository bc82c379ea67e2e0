"""Services and checks: how programs find an allocation, and how its node tests whether it works. Pure."""

from collections.abc import Iterable
from enum import StrEnum
from typing import ClassVar
lazy import hashlib

from daemon.model.base import NS_PER_S, Wire
from daemon.model.errors import InvalidInput
from daemon.model.networking.connect import Connect
from daemon.model.networking.route import Route

#: address modes that mean an address in the allocation's own network.
ALLOC_MODES = ("alloc", "alloc_ipv6")
_DIGITS_MAX = 18


class CheckRestart(Wire, frozen=True, kw_only=True):
    """Restart tasks when a check has failed `limit` times in a row; 0: never. Within `grace` of a start, failures do
    not count."""

    limit: int = 0
    grace_ns: int = NS_PER_S
    #: a warning counts as a success.
    ignore_warnings: bool = False


class Check(Wire, frozen=True, kw_only=True):
    """One test of a service, which its node repeats: `http`, `tcp`, `grpc` or `script`. Only a script can warn."""

    name: str = ""
    type: str = ""
    #: a label or a number; "": the service's port.
    port_label: str = ""
    address_mode: str = ""
    path: str = ""
    protocol: str = "http"
    method: str = "GET"
    header: dict[str, tuple[str, ...]] = {}
    body: str = ""
    interval_ns: int = 0
    timeout_ns: int = 0
    tls_skip_verify: bool = False
    #: `ignore`: a failure does not make the allocation unhealthy. `ignore_warnings`: a warning does not.
    on_update: str = "require_healthy"
    #: how many results in a row change the status; 0: the first one does.
    success_before_passing: int = 0
    failures_before_critical: int = 0
    check_restart: CheckRestart | None = None
    #: the name that the certificate must have; "": the address.
    tls_server_name: str = ""
    command: str = ""
    args: tuple[str, ...] = ()
    #: the task in which the command runs; "": that of the service, or the only one of the group.
    task_name: str = ""
    #: set for every gRPC check, and only for those; "": the whole server.
    grpc_service: str | None = None
    grpc_use_tls: bool = False
    #: it runs inside the allocation's network, against the service's own port.
    expose: bool = False
    #: not in Nomad, for a script: the container's own health check replaces the command.
    from_image: bool = False
    #: not in Nomad: until it first passes, but at most for this period, it has this interval.
    start_period_ns: int = 0
    start_interval_ns: int = 0

    @property
    def may_fail(self) -> bool:
        """True when deployments ignore its failures."""
        return self.on_update == "ignore"


class Service(Wire, frozen=True, kw_only=True):
    """A name under which other programs find an address and a port of the allocation."""

    name: str = ""
    #: a label or a number; "": none.
    port_label: str = ""
    #: `consul`, or `nomad`, which also stands for none. Both mean encamp's own catalog.
    provider: str = "nomad"
    #: the file says `provider = "nomad"`, which keeps the service out of Consul's names and API.
    nomad_only: bool = False
    tags: tuple[str, ...] = ()
    #: of canaries; (): `tags`.
    canary_tags: tuple[str, ...] = ()
    meta: dict[str, str] = {}
    canary_meta: dict[str, str] = {}
    #: instead of the node's address.
    address: str = ""
    address_mode: str = "auto"
    checks: tuple[Check, ...] = ()
    connect: Connect | None = None
    #: not in Nomad: a second name, which counts while no other job registers it.
    alias: str = ""
    alias_tags: tuple[str, ...] = ()
    #: not in Nomad.
    routes: tuple[Route, ...] = ()


class Health(StrEnum):
    """What the checks of a service say together."""

    #: it has no checks, or an in-place update has just changed them.
    UNCHECKED = ""
    #: not all of them have run yet.
    PENDING = "pending"
    PASSING = "passing"
    #: a script has exited with 1. The instance is still used.
    WARNING = "warning"
    FAILING = "failing"


class ServiceInstance(Wire, frozen=True, kw_only=True):
    """One allocation's address under a service's name. The node says what it is, the servers add whose it is."""

    newer: ClassVar[dict[str, int]] = {"is_standby": 7}

    id: str
    service_name: str
    namespace: str = "default"
    node_id: str = ""
    datacenter: str = ""
    job_id: str = ""
    alloc_id: str = ""
    #: "": a service of the group.
    task: str = ""
    tags: tuple[str, ...] = ()
    meta: dict[str, str] = {}
    address: str = ""
    port: int = 0
    status: Health = Health.UNCHECKED
    #: as in `Service`.
    nomad_only: bool = False
    #: its name is the `alias` of its service.
    is_alias: bool = False
    #: set by the servers: when its checks last began to pass; 0: not since its task started, or before level 5.
    pass_time_ns: int = 0
    #: it is not usable, but may work: its checks have only timed out, or it was lost with its node.
    is_suspected: bool = False
    #: set by the servers: it belongs to a standby of a database, so no name or route leads to it.
    is_standby: bool = False
    create_index: int = 0
    modify_index: int = 0

    @property
    def may_work(self) -> bool:
        """Whether the mesh and routes try it if they have no other."""
        return (self.is_usable or self.is_suspected) and not self.is_standby

    @property
    def is_usable(self) -> bool:
        """Whether programs may be sent to it."""
        return self.status in (Health.PASSING, Health.WARNING, Health.UNCHECKED)

    @property
    def key(self) -> tuple[str, str]:
        """(namespace, name)."""
        return (self.namespace, self.service_name)


def check_title(service: str, check: str) -> str:
    """How messages refer to a check. The default name only repeats the service."""
    is_default = check.startswith('service: "') and check.endswith('" check')
    return f'the check of service "{service}"' if is_default else f'check "{check}" of service "{service}"'


def read_choose(text: str) -> tuple[int, str]:
    """The number and the key in the parameter `choose`. Raises: InvalidInput."""
    number, bar, key = text.partition("|")
    if not bar or not key or not number.isascii() or not number.isdigit() or len(number) > _DIGITS_MAX:
        raise InvalidInput(f"choose is NUMBER|KEY, such as 2|my-client, and not {text[:80]!r}")
    return int(number), key


def chosen(instances: Iterable[ServiceInstance], count: int, key: str) -> list[ServiceInstance]:
    """The same few instances for each client that has this key."""
    return sorted(instances, key=lambda each: rank(each, key))[:count]


def rank(instance: ServiceInstance, key: str) -> str:
    """Orders the instances in the same way for each key (rendezvous hashing), as Nomad does."""
    parts = (
        instance.alloc_id,
        instance.id,
        instance.namespace,
        instance.address,
        instance.service_name,
        *instance.tags,
        key,
    )
    return hashlib.sha256(instance.port.to_bytes(8, "big") + "".join(parts).encode()).hexdigest()
