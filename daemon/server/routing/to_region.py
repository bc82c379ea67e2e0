"""RegionRouter: knows the other regions, and passes requests on to them.

Theory: each region is a cluster of its own, with its own log and leader, and works on when the others are gone. The
server that first receives a request decides once to which region it belongs. It passes the request on unchanged, with
the public key that the caller has proved. The other region judges this key by itself, because keys are enrolled and
revoked in each region.

Servers of other regions are known by gossip. It also says which of them are there, so a region that was cut off costs
no time after the first requests.
"""

import dataclasses
from collections import Counter
from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import MANAGER, Caller, Role
from daemon.api.operation import Kind, Operation
from daemon.model.base import decode, encode
from daemon.model.errors import Conflict, EncampError, NotFound, Unavailable
from daemon.model.job import Job
from daemon.model.write import WriteId
from daemon.rpc.dispatch import Call
from daemon.rpc.stream import splice
from daemon.rpc.timeouts import inner_s
from daemon.server.cluster.gossip_pool import GossipPool
from daemon.server.cluster.member import MemberInfo
from daemon.server.cluster.peers import Peers
from gossip import Status

#: the region of agents and jobs whose configuration names none.
DEFAULT = "global"


class RegionRouter:
    """Owned by the server. The dispatcher asks it about each request."""

    def __init__(
        self,
        own: str,
        wan: GossipPool | None,
        peers: Peers,
        new_id: Callable[[], str],
        is_federated: bool = False,
    ) -> None:
        """`wan`: the pool of all regions; None: this server knows no other region."""
        self.own = own
        self._wan = wan
        self._peers = peers
        self._new_id = new_id
        #: region -> the server there that answered last; it is asked first.
        self._last_used: dict[str, str] = {}
        #: the region in which shared objects are written, and which requests write them; "": each region has its own.
        self.authoritative = ""
        self.is_shared_write: Callable[[Any, Call], bool] = lambda request, call: False
        #: whether the configuration names servers of other regions.
        self.is_federated = is_federated
        #: a rehearsal sends no request to another region.
        self.is_rehearsal: Callable[[], bool] = lambda: False

    # ---- reading ----

    def servers(self) -> tuple[MemberInfo, ...]:
        """All servers of other regions, with those that have failed."""
        known = self._wan.others if self._wan is not None else ()
        return tuple(each for each in known if each.region not in ("", self.own))

    def others(self) -> list[str]:
        return sorted({each.region for each in self.servers()})

    def counted(self) -> tuple[api.Region, ...]:
        """All regions with the numbers of their servers. This server is one of them; those that have left are not."""
        known = self._wan.others if self._wan is not None else ()
        count = Counter([self.own, *(each.region for each in known if each.status is not Status.LEFT)])
        alive = Counter([self.own, *(each.region for each in known if each.is_here)])
        return tuple(api.Region(name=name, servers=count[name], alive=alive[name]) for name in sorted(count))

    # ---- forwarding ----

    async def route(self, request: Any, call: Call) -> bytes | None:
        """The answer of another region; None when the request is for this one."""
        if self.authoritative and self.is_shared_write(request, call):
            if self.authoritative == self.own:
                return None
            return await self._to_authoritative(request, call)
        region = self._region_of(request, call.caller)
        if not region:
            return None
        return await self._forward(region, request, call)

    async def _to_authoritative(self, request: Any, call: Call) -> bytes:
        if call.caller.is_relayed and request.region == self.own:
            raise Conflict(
                f"the regions disagree about authoritative_region: region {self.own!r} has {self.authoritative!r}; "
                "set the same value on all servers"
            )
        try:
            return await self._forward(self.authoritative, replace(request, region=self.authoritative), call)
        except Unavailable as error:
            raise Unavailable(
                f"this is written in the authoritative region; {error}", **error.details
            ) from error

    def _region_of(self, request: Any, caller: Caller) -> str:
        """The other region for which the request is meant; "" when it is for this one.

        Raises: NotFound, when there is no such region.
        """
        asked = getattr(request, "region", "")
        if not asked:
            job = getattr(request, "job", None)
            asked = job.region if isinstance(job, Job) and job.region != DEFAULT else ""
        if not asked or asked == self.own or caller.is_from_server or caller.is_relayed:
            # a request that another server has forwarded never changes its region again
            return ""
        known = self.others()
        if asked in known:
            return str(asked)
        if asked == DEFAULT:
            # the default of job files and of other programs, and so no region in particular
            return ""
        if asked == self.authoritative or (self.is_federated and not known):
            raise Unavailable(
                f"this server has not reached region {asked!r} since its start; check the name, the link, and "
                "`retry_join_wan`",
                retry_after_s=1,
            )
        raise NotFound(
            f"there is no region {asked!r}; this server knows: {', '.join(sorted([self.own, *known]))}. "
            "`encamp server join -wan ADDRESS` joins regions",
            reason="no_region",
        )

    async def call[Q, A](self, region: str, operation: Operation[Q, A], request: Q, *, timeout_s: float) -> A:
        """Ask another region in the name of this server."""
        own_call = Call(operation, Caller(Role.LOCAL), timeout_s, rights=MANAGER)
        return decode(await self._forward(region, request, own_call), operation.response)

    async def call_as[Q, A](self, call: Call, region: str, operation: Operation[Q, A], request: Q) -> A:
        """Ask another region in the name of a caller, whose rights that region judges."""
        answer = await self._forward(region, request, dataclasses.replace(call, operation=operation))
        return decode(answer, operation.response)

    async def _forward(self, region: str, request: Any, call: Call) -> bytes:
        """Raises: what the other region raised; Unavailable, when none of its servers can answer."""
        operation = call.operation
        if operation.kind is Kind.WRITE and request.write_id is None:
            # the id lets that region recognize a duplicate, if the write is retried on another of its servers
            request = replace(request, write_id=WriteId(writer=self._new_id(), number=1))
        has_token = bool(getattr(request, "token", ""))
        # an HTTP caller must not get the rights of the key of the node that has passed its request on
        is_http = call.caller.role is Role.HTTP
        key = "" if is_http else call.caller.key
        wrapped = api.RegionRequest(
            region=region,
            method=operation.name,
            body=encode(call.on_behalf(request)),
            key=key,
            sender=self.own,
            has_token=has_token,
            address=call.caller.address,
            timeout_s=inner_s(call.timeout_s),
        )
        failures = []
        for server in self._candidates(region):
            try:
                connection = await self._peers.at(server.record.rpc_address)
                if operation.is_stream:
                    async with connection.stream(api.REGION_STREAM, wrapped) as remote:
                        await splice(call.stream, remote)
                    return b""
                answer = await connection.call(api.REGION_ASK, wrapped, timeout_s=call.timeout_s)
            except EncampError as error:
                if not _may_ask_another(operation, error):
                    raise
                failures.append(f"{server.record.name}: {error}")
            else:
                self._last_used[region] = server.record.id
                return answer.body
        raise self._unreachable(region, failures)

    def _candidates(self, region: str) -> list[MemberInfo]:
        """The live servers of a region: first the last one used, then those that have a cluster and are not faulty.

        Raises: Conflict, in a rehearsal, or when two clusters have that name.
        """
        if self.is_rehearsal():
            raise Conflict(f"this cluster is a rehearsal, and does not contact region {region!r}")
        here = [each for each in self.servers() if each.region == region and each.is_here]
        clusters = {each.cluster_id: each.record for each in here if each.cluster_id}
        if len(clusters) > 1:
            # If two servers share an address, a new cluster has replaced one that gossip still lists for some
            # minutes. Only the new server can answer at that address, so it is safe to use.
            addresses = Counter(each.record.rpc_address for each in here)
            if reused := [each for each in here if addresses[each.record.rpc_address] > 1]:
                return reused
            found = " and ".join(f"{server.name} ({server.rpc_address})" for server in clusters.values())
            raise Conflict(
                f"two clusters are named region {region!r}, with the servers {found}. If one has replaced the "
                "other, remove the old servers with `encamp server force-leave -wan`; otherwise change `region` in "
                "the configuration of one of them, and restart its servers one by one"
            )
        last_used = self._last_used.get(region, "")
        return sorted(
            here, key=lambda each: (each.record.id != last_used, not each.cluster_id, each.is_faulty)
        )

    def _unreachable(self, region: str, failures: list[str]) -> Unavailable:
        reasons = "; ".join(failures) or "all of its servers have failed, or cannot be reached from here"
        return Unavailable(f"region {region!r} does not respond: {reasons}", retry_after_s=1)


def _may_ask_another(operation: Operation[Any, Any], error: EncampError) -> bool:
    """True when the request has had no effect, and another server may answer it."""
    details = error.details
    if operation.is_stream:
        return bool(details.get("unsent"))
    is_lost = bool(details.get("lost")) and operation.may_retry(has_id=False)
    return is_lost or bool(details.get("no_leader") or details.get("unsent"))
