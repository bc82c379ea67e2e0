"""Finds what a name below `consul.` stands for: the instances of a service, or a node."""

import asyncio
import socket
from contextlib import suppress

from msgspec.structs import replace

from daemon.model.networking.consul import OF_MEMBERS, LocalAgent, by_name, own_services
from daemon.model.networking.service import ServiceInstance
from daemon.node.dns.lookup import Expiry, Lookup
lazy from daemon.node.dns.zone import Question

Instances = tuple[ServiceInstance, ...]
_RESOLVE_S = 2.0


class ConsulNames:
    """`namespaces`: whose services are shown."""

    def __init__(self, lookup: Lookup, namespaces: tuple[str, ...], agent: LocalAgent) -> None:
        self._lookup = lookup
        self.namespaces = namespaces
        self.agent = agent

    async def find(self, question: Question, expiry: Expiry) -> Instances | None:
        """None when that is not known, or when the name has an unknown datacenter."""
        found: Instances | None = ()
        if question.service:
            found = await self._service(question.service, expiry)
        elif question.node:
            found = await self._node(question.node, expiry)
        place = question.datacenter
        if found is None or not place:
            return found
        found = tuple(each for each in found if each.datacenter.lower() == place)
        if found or place == self.agent.member.datacenter.lower():
            return found
        members = await self._lookup.members(expiry) or ()
        return () if any(each.datacenter.lower() == place for each in members) else None

    async def node_at(self, address: str) -> str:
        """The name of the node with this address; empty if no node has it."""
        members = by_name(await self._lookup.members(Expiry()) or ()).values()
        names = (
            f"{each.name}.node.{each.datacenter or self.agent.member.datacenter}.consul"
            for each in members
            if each.address == address
        )
        return next(names, "")

    async def _service(self, name: str, expiry: Expiry) -> Instances | None:
        members = await self._lookup.members(expiry) if name in OF_MEMBERS else ()
        found = [each for each in own_services(self.agent, members or ()) if each.service_name == name]
        if name == "vault":
            found = [await _resolved(each) for each in found]
        is_known = members is not None
        for namespace in self.namespaces:
            instances = await self._lookup.instances(namespace, name, expiry)
            is_known &= instances is not None
            found += [each for each in instances or () if not each.nomad_only]
        return tuple(found) if found or is_known else None

    async def _node(self, name: str, expiry: Expiry) -> Instances | None:
        members = await self._lookup.members(expiry)
        if members is None:
            return None
        return tuple(
            ServiceInstance(id=each.id, service_name="", address=each.address, datacenter=each.datacenter)
            for each in by_name(each for each in members if name in (each.name.lower(), each.id)).values()
        )


async def _resolved(instance: ServiceInstance) -> ServiceInstance:
    """The instance with an IP address, where the agent's configuration has a host name."""
    with suppress(OSError, UnicodeError):
        async with asyncio.timeout(_RESOLVE_S):
            found = await asyncio.get_running_loop().getaddrinfo(
                instance.address, None, family=socket.AF_INET
            )
        return replace(instance, address=str(found[0][4][0]))
    return instance
