"""Server.Join, Server.ForceLeave and Gossip.Keyring: the gossip between servers, for operators."""

import base64
import binascii
from collections import Counter

from daemon.api import catalog as api
from daemon.model.errors import Conflict, InvalidInput, Unavailable
from daemon.rpc.dispatch import Call, handles, require
from daemon.server.cluster.gossip_pool import GossipPool
from gossip import GossipError

_KEY_BYTES = (16, 24, 32)


class GossipEndpoints:
    """Handlers about the pool of this server's region, and that of all regions."""

    def __init__(self, pool: GossipPool | None, wan: GossipPool | None) -> None:
        """Both are None when this server has no keys, and so no others."""
        self._pool = pool
        self._wan = wan

    def _need(self, *, wan: bool) -> GossipPool:
        pool = self._wan if wan else self._pool
        if pool is None:
            raise Unavailable(
                "this server cannot join others, because it has no cluster key: set key_file; `encamp operator "
                "keygen` creates the keys",
                retry_after_s=None,
            )
        return pool

    @handles(api.SERVER_JOIN)
    async def join(self, request: api.ServerJoinRequest, call: Call) -> api.ServerJoinResponse:
        """Find the servers at these addresses. Those without a cluster join that of the others."""
        if not request.addresses:
            raise InvalidInput("the request lacks an address")
        outcomes = await self._need(wan=request.wan).join(request.addresses)
        elsewhere = [address for address, outcome in outcomes.items() if outcome.is_in_other_region]
        if elsewhere and request.any_region:
            outcomes |= await self._need(wan=True).join(elsewhere)
        return api.ServerJoinResponse(
            joined=tuple(address for address, outcome in outcomes.items() if not outcome.problem),
            failures={address: outcome.problem for address, outcome in outcomes.items() if outcome.problem},
        )

    @handles(api.SERVER_FORCE_LEAVE)
    async def force_leave(self, request: api.ForceLeaveRequest, call: Call) -> api.ForceLeaveResponse:
        """Declare that a failed server does not return. The leader then removes it from the cluster."""
        record = self._need(wan=request.wan).force_leave(require(request.id, "the server's name"))
        return api.ForceLeaveResponse(id=record.id, name=record.name)

    @handles(api.GOSSIP_KEYRING)
    async def keyring(self, request: api.GossipKeyringRequest, call: Call) -> api.GossipKeyringResponse:
        """Carry out one step on all servers, and report their keys."""
        keyring = self._need(wan=request.wan).keyring
        try:
            if request.step == "install":
                await keyring.install(_key(request.key))
            elif request.step == "use":
                await keyring.use(_key(request.key))
            elif request.step == "remove":
                await keyring.remove(_key(request.key))
            elif request.step != "list":
                raise InvalidInput(f"there is no step {request.step!r}: use list, install, use or remove")
            found = await keyring.list()
        except GossipError as error:
            raise Conflict(
                f"{error}. Every server must be reachable, and the order matters: install a key, use it, and "
                "then remove the old one"
            ) from error
        return api.GossipKeyringResponse(
            servers=len(found),
            keys=dict(Counter(key for keys in found.values() for key in keys)),
            primary_keys=dict(Counter(keys[0] for keys in found.values() if keys)),
        )


def _key(text: str) -> bytes:
    """Raises: InvalidInput, without the text, which may be nearly a key."""
    try:
        key = base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        key = b""
    if len(key) not in _KEY_BYTES:
        raise InvalidInput(
            "a gossip key is the base64 form of 16, 24 or 32 bytes; `encamp operator gossip keyring generate` "
            "creates one"
        )
    return key
