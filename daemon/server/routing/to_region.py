"""RegionRouter: knows the other regions, and passes requests on to them.

Theory: each region is a cluster of its own, with its own log and leader, and works on when the others are gone. The
server that first receives a request decides once to which region it belongs. It passes the request on unchanged, with
the public key that the caller has proved. The other region judges this key by itself, because keys are enrolled and
revoked in each region.

Servers of other regions are known by gossip. It also says which of them are there, so a region that was cut off costs
no time after the first requests.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Any, TypeVar

from msgspec.structs import replace

from daemon.api import regions as m
from daemon.api.operation import Operation, may_repeat
from daemon.model.base import decode, encode
from daemon.model.errors import Conflict, EncampError, NotFound, Unavailable
from daemon.model.job import Job
from daemon.model.write import WriteId
from daemon.rpc.dispatch import Caller
from daemon.rpc.stream import Stream, splice
from daemon.rpc.timeouts import inner_s
from daemon.server.cluster.gossip_pool import GossipPool
from daemon.server.cluster.member import MemberInfo
from daemon.server.cluster.peers import Peers
from gossip import Status

Q = TypeVar("Q")
A = TypeVar("A")

#: the region of agents and jobs whose configuration names none.
DEFAULT = "global"


class RegionRouter:
    """Owned by the server. The dispatcher asks it about each request."""

    def __init__(self, own: str, wan: GossipPool | None, peers: Peers, new_id: Callable[[], str]) -> None:
        """`wan`: the pool of all regions; None: this server knows no other region."""
        self.own = own
        self._wan = wan
        self._peers = peers
        self._new_id = new_id
        #: region -> the server there that answered last; it is asked first.
        self._helped: dict[str, str] = {}

    # ---- reading ----

    def servers(self) -> tuple[MemberInfo, ...]:
        """All servers of other regions, with those that have failed."""
        known = self._wan.others if self._wan is not None else ()
        return tuple(each for each in known if each.region not in ("", self.own))

    def others(self) -> list[str]:
        """The names of the other regions."""
        return sorted({each.region for each in self.servers()})

    def counted(self) -> tuple[m.Region, ...]:
        """All regions with the numbers of their servers. This server is one of them; those that have left are not."""
        known = self._wan.others if self._wan is not None else ()
        count = Counter([self.own, *(each.region for each in known if each.status is not Status.LEFT)])
        alive = Counter([self.own, *(each.region for each in known if each.is_here)])
        return tuple(m.Region(name=name, servers=count[name], alive=alive[name]) for name in sorted(count))

    # ---- passing on ----

    def elsewhere(self, request: Any, caller: Caller) -> str:
        """The other region for which the request is meant; "" when it is for this one.

        Raises: NotFound, when there is no such region.
        """
        asked = getattr(request, "region", "")
        if not asked:
            job = getattr(request, "job", None)
            asked = job.region if isinstance(job, Job) and job.region != DEFAULT else ""
        if not asked or asked == self.own or caller.is_server or caller.is_relayed:
            # another server has decided already
            return ""
        known = self.others()
        if asked in known:
            return str(asked)
        if asked == DEFAULT:
            # the default of job files and of other programs, and so no region in particular
            return ""
        raise NotFound(
            f"there is no region {asked!r}; this server knows: {', '.join(sorted([self.own, *known]))}. "
            "`encamp server join -wan ADDRESS` joins regions"
        )

    async def call(self, region: str, method: Operation[Q, A], request: Q, *, timeout_s: float) -> A:
        """Ask another region in the name of this server."""
        return decode(await self.ask(region, method, request, Caller(), timeout_s), method.response)

    async def ask(
        self, region: str, method: Operation[Any, Any], request: Any, caller: Caller, timeout_s: float
    ) -> bytes:
        """The answer of another region. Raises: what it raised; Unavailable, when none of its servers can answer."""
        if method.write and method.once and request.write_id is None:
            # by this identity that region recognizes the copy that a second server of it gets
            request = replace(request, write_id=WriteId(writer=self._new_id(), number=1))
        passed = self._passed(region, method, encode(request), caller, inner_s(timeout_s))
        failures = []
        for server in self._ways(region):
            try:
                connection = await self._peers.at(server.record.rpc_address)
                answer = await connection.call(m.REGION_ASK, passed, timeout_s=timeout_s)
            except EncampError as error:
                if not _may_ask_another(method, error):
                    raise
                failures.append(f"{server.record.name}: {error}")
            else:
                self._helped[region] = server.record.id
                return answer.body
        raise self._silent(region, failures)

    async def open(
        self, region: str, method: Operation[Any, Any], request: Any, stream: Stream, caller: Caller
    ) -> None:
        """Serve a stream from another region, to its end. Raises: the same as `ask`."""
        passed = self._passed(region, method, encode(request), caller)
        failures = []
        for server in self._ways(region):
            try:
                connection = await self._peers.at(server.record.rpc_address)
                async with connection.stream(m.REGION_STREAM, passed) as far:
                    await splice(stream, far)
                return
            except EncampError as error:
                if not error.details.get("unsent"):
                    raise
                failures.append(f"{server.record.name}: {error}")
        raise self._silent(region, failures)

    def _passed(
        self, region: str, method: Operation[Any, Any], body: bytes, caller: Caller, timeout_s: float = 0.0
    ) -> m.RegionRequest:
        return m.RegionRequest(
            region=region,
            method=method.name,
            body=body,
            key=caller.key,
            sender=self.own,
            timeout_s=timeout_s,
        )

    def _ways(self, region: str) -> list[MemberInfo]:
        """The servers of a region that are there, the most promising first.

        Raises: Conflict, when two clusters have that name.
        """
        here = [each for each in self.servers() if each.region == region and each.is_here]
        clusters = {each.cluster_id: each.record for each in here if each.cluster_id}
        if len(clusters) > 1:
            found = " and ".join(f"{server.name} ({server.rpc_address})" for server in clusters.values())
            raise Conflict(
                f"two clusters are named region {region!r}, those of {found}: change `region` in the configuration of "
                "one of them, and restart its servers one by one"
            )
        helped = self._helped.get(region, "")
        return sorted(here, key=lambda each: (each.record.id != helped, not each.cluster_id, each.is_faulty))

    def _silent(self, region: str, failures: list[str]) -> Unavailable:
        said = "; ".join(failures) or "all of its servers have failed, or cannot be reached from here"
        return Unavailable(f"region {region!r} does not answer: {said}", retry_after_s=1)


def _may_ask_another(method: Operation[Any, Any], error: EncampError) -> bool:
    """True when the request has had no effect, and another server may answer it."""
    details = error.details
    is_lost = bool(details.get("lost")) and may_repeat(method, is_known=False)
    return is_lost or bool(details.get("no_leader") or details.get("unsent"))
