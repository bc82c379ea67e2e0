"""Where a template gets its data from. Whoever renders implements `Sources`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Protocol

#: "rsa" has 4096 bits.
KEY_KINDS = ("rsa", "rsa2048", "dsa", "ecdsa", "ed25519")


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """One instance of a service. `status`: passing, warning or critical."""

    id: str
    name: str
    address: str
    port: int
    node: str = ""
    node_id: str = ""
    node_address: str = ""
    datacenter: str = ""
    tags: tuple[str, ...] = ()
    job_id: str = ""
    alloc_id: str = ""
    status: str = "passing"
    meta: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine:
    """One node of the cluster."""

    id: str
    name: str
    address: str
    datacenter: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Interface:
    """One address of the machine. `is_default`: the default route leads through it."""

    name: str
    address: str
    #: length of the network prefix; None: the whole address.
    prefix: int | None = None
    #: of the interface, as the kernel names them, in small letters.
    flags: frozenset[str] = frozenset({"up"})
    is_default: bool = False

    @property
    def device(self) -> str:
        """Without the label of an alias such as `eth0:1`."""
        return self.name.partition(":")[0]


class Sources(Protocol):
    """All data is there at once, or is missing: then the answer is None."""

    #: the environment of the task, with what is known of its node.
    env: Mapping[str, str]
    now: datetime
    #: secret, and the same for each render of one template: all its random values are derived from it.
    seed: bytes
    namespace: str
    region: str

    def services(self, name: str, region: str) -> Sequence[Service]:
        """The instances of a service in the servers' order."""

    def built_in(self, name: str) -> Sequence[Service]:
        """The instances that Consul, Nomad or Vault would have registered for themselves under this name."""

    def chosen(self, name: str, region: str, count: int, key: str) -> Sequence[Service]:
        """So many of them, always the same ones for one key."""

    def service_tags(self) -> Mapping[str, Sequence[str]]:
        """All services with the tags of their instances."""

    def nodes(self) -> Sequence[Machine]:
        """All nodes, by name."""

    def variable(self, path: str, namespace: str, region: str) -> Mapping[str, str] | None:
        """The items of a variable."""

    def metadata(self, path: str, namespace: str, region: str) -> Mapping[str, Any]:
        """Path, Namespace, indexes and times of a variable."""

    def variables(self, prefix: str, namespace: str, region: str) -> Sequence[Mapping[str, Any]]:
        """Path, Namespace and times of the variables whose paths begin so, sorted."""

    def key(self, path: str) -> str | None:
        """A value for files that were written for Consul."""

    def keys(self, prefix: str) -> Mapping[str, str]:
        """All such values whose paths begin so."""

    def secret(self, path: str) -> Mapping[str, Any] | None:
        """The fields of a secret, for files that were written for Vault: Data, LeaseDuration and so on."""

    def written_secret(
        self, function: str, path: str, arguments: Mapping[str, str]
    ) -> Mapping[str, Any] | None:
        """Like `secret`, for a call of `secret` or `pkiCert` with arguments. Equal calls get the same answer."""

    def secrets(self, path: str) -> Sequence[str] | None:
        """The names below a path."""

    def file(self, path: str) -> str:
        """The text of a file. Raises: TemplateFault, OSError."""

    def private_key(self, kind: str, name: str) -> str:
        """A key of one of the `KEY_KINDS` in PEM; the same one whenever this template asks for this name."""

    def interfaces(self) -> Sequence[Interface]:
        """The machine's addresses."""
