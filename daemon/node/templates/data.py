"""The data of one render: what the template reads, and what it has asked for and is not known yet.

Theory: a template is rendered again and again until it has asked for nothing new. A branch that is not taken asks for
nothing.
"""

import hashlib
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any

from daemon.api.templates import Found, SourceKind
from daemon.model.networking.consul import OF_MEMBERS, LocalAgent, by_name, own_services
from daemon.model.networking.service import Health, ServiceInstance, rank
from daemon.model.security.variable import Variable, item_of_key
from daemon.node.templates.secrets import Secrets, VaultView
from daemon.node.templates.watcher import Key
from daemon.template.sources import Interface, Machine, Service
lazy from daemon.node.templates.keys import remembered

_STATUSES = {Health.FAILING: "critical", Health.PENDING: "critical", Health.WARNING: "warning"}


class Data:
    """Implements `daemon.template.sources.Sources`."""

    def __init__(
        self,
        known: Mapping[Key, Found],
        *,
        env: Mapping[str, str],
        now: datetime,
        seed: bytes,
        keys: dict[str, str],
        namespace: str,
        region: str,
        reader: tuple[str, ...],
        read_file: Callable[[str], str],
        interfaces: Callable[[], Sequence[Interface]],
        vault: VaultView | None = None,
        consul: LocalAgent | None = None,
    ) -> None:
        self.env = env
        self.now = now
        self.seed = seed
        self._keys = keys
        self.namespace = namespace
        self.region = region
        self._known = known
        self._consul = consul
        self._reader = reader
        self._read_file = read_file
        self._interfaces = interfaces
        #: all that the template has asked for.
        self.asked: set[Key] = set()
        self.of_vault = Secrets(
            lambda kind, name: self._find(kind, name, namespace, region), vault, *reader[:2]
        )

    @property
    def is_complete(self) -> bool:
        """Whether everything that it has asked for is known."""
        return self.asked <= self._known.keys()

    @property
    def refused(self) -> list[str]:
        """Paths of variables that exist and that the task may not read."""
        return sorted(
            key.name for key in self.asked if key.name and key in self._known and self._known[key].is_refused
        )

    def _find(self, kind: SourceKind, name: str, namespace: str, region: str) -> Found | None:
        if region != self.region:
            raise ValueError(f"templates read from their own region {self.region!r}, not from {region!r}")
        reader = self._reader if kind in (SourceKind.VARIABLE, SourceKind.VARIABLES) else ()
        key = Key(kind, namespace, name, reader)
        self.asked.add(key)
        return self._known.get(key)

    # services

    def services(self, name: str, region: str) -> Sequence[Service]:
        """All instances, in the order of their ids."""
        found = self._find(SourceKind.SERVICE, name, self.namespace, region)
        return list(map(_service, found.instances)) if found is not None else []

    def built_in(self, name: str) -> Sequence[Service]:
        """As in Consul's DNS names and API, on a node that serves them."""
        if self._consul is None:
            return []
        found = self._find(SourceKind.MEMBERS, "", "", self.region) if name in OF_MEMBERS else None
        instances = own_services(self._consul, found.members if found is not None else ())
        return [_service(each) for each in instances if each.service_name == name]

    def chosen(self, name: str, region: str, count: int, key: str) -> Sequence[Service]:
        """So many of those that work, always the same ones for one key."""
        found = self._find(SourceKind.SERVICE, name, self.namespace, region)
        usable = [each for each in found.instances if each.is_usable] if found is not None else []
        return list(map(_service, sorted(usable, key=lambda each: rank(each, key))[:count]))

    def service_tags(self) -> Mapping[str, Sequence[str]]:
        found = self._find(SourceKind.SERVICES, "", self.namespace, self.region)
        return found.tags if found is not None else {}

    def nodes(self) -> Sequence[Machine]:
        """The nodes and servers of the region, by name."""
        found = self._find(SourceKind.MEMBERS, "", "", self.region)
        if found is not None and found.is_refused:
            raise ValueError(
                "with ACLs, templates may list nodes only on a node with `consul { serve = true }`"
            )
        return [
            Machine(id=each.id, name=each.name, address=each.address, datacenter=each.datacenter)
            for each in by_name(found.members if found is not None else ()).values()
        ]

    # variables

    def variable(self, path: str, namespace: str, region: str) -> Mapping[str, str] | None:
        """The items of a variable."""
        found = self._find(SourceKind.VARIABLE, path, namespace, region)
        return found.variables[0].items if found is not None and found.variables else None

    def metadata(self, path: str, namespace: str, region: str) -> Mapping[str, Any]:
        """Path, namespace, indexes and times of a variable."""
        found = self._find(SourceKind.VARIABLE, path, namespace, region)
        return _metadata(found.variables[0]) if found is not None and found.variables else {}

    def _below(self, prefix: str, namespace: str, region: str) -> Sequence[Variable]:
        found = self._find(SourceKind.VARIABLES, prefix, namespace, region)
        return found.variables if found is not None else ()

    def variables(self, prefix: str, namespace: str, region: str) -> Sequence[Mapping[str, Any]]:
        """Path, namespace and times of variables."""
        return list(map(_metadata, self._below(prefix, namespace, region)))

    # for files that were written for Consul and Vault

    def key(self, path: str) -> str | None:
        """The value of the item that stands for a key."""
        parent, item = item_of_key(path)
        found = self.variable(parent, self.namespace, self.region)
        return found.get(item) if found is not None else None

    def keys(self, prefix: str) -> Mapping[str, str]:
        """All items of the variables below a path."""
        variables = self._below(prefix.strip("/"), self.namespace, self.region)
        found = {f"{each.path}/{item}": value for each in variables for item, value in each.items.items()}
        return {path: value for path, value in found.items() if path.startswith(prefix)}

    def secret(self, path: str) -> Mapping[str, Any] | None:
        """A secret of Vault, or the variable that stands for it."""
        return self.of_vault.read(path)

    def written_secret(
        self, function: str, path: str, arguments: Mapping[str, str]
    ) -> Mapping[str, Any] | None:
        """The answer to a write, such as a certificate."""
        return self.of_vault.write(function, path, arguments)

    def secrets(self, path: str) -> Sequence[str] | None:
        """The names below a path."""
        return self.of_vault.names(path)

    # the machine

    def file(self, path: str) -> str:
        """The text of a file in the allocation's directory."""
        return self._read_file(path)

    def private_key(self, kind: str, name: str) -> str:
        """A key that stays the same for this template and name."""
        return remembered(self._keys, hashlib.sha256(self.seed + ascii(name).encode()).hexdigest(), kind)

    def interfaces(self) -> Sequence[Interface]:
        """The machine's addresses."""
        return self._interfaces()


def _metadata(variable: Variable) -> dict[str, Any]:
    return {
        "Path": variable.path,
        "Namespace": variable.namespace,
        "CreateIndex": variable.create_index,
        "ModifyIndex": variable.modify_index,
        "CreateTime": variable.create_time_ns,
        "ModifyTime": variable.modify_time_ns,
    }


def _service(instance: ServiceInstance) -> Service:
    status = _STATUSES.get(instance.status, "passing")
    return Service(
        id=instance.id,
        name=instance.service_name,
        address=instance.address,
        port=instance.port,
        node=instance.node_id,
        node_id=instance.node_id,
        node_address=instance.address,
        datacenter=instance.datacenter,
        tags=instance.tags,
        job_id=instance.job_id,
        alloc_id=instance.alloc_id,
        status=status,
        meta=instance.meta,
    )
