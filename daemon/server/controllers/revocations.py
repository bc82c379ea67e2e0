"""The controller of revocations: revokes keys here that were revoked in another region.

Theory: all regions accept the key of a node that can prove the join key, because they share the cluster key. So a key
that was stolen, and revoked in one region, must not work in another. Each region is asked for what it has revoked since
the last time.
"""

import logging
from collections.abc import Sequence

from daemon.api.regions import KEY_REVOKED, RevokedKeysRequest
from daemon.model.errors import EncampError
from daemon.model.security.key import EnrolledKey, KeyRole
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.routing.to_region import RegionRouter
from daemon.state.commands.keys import KeyEnrol, KeysRevoke

log = logging.getLogger("encamp.keys")

#: seconds between two polls.
INTERVAL_S = 3.0
_CALL_S = 5.0


class Revocations(Controller):
    """Polls the other regions for revoked keys."""

    work = "revoked keys"

    def __init__(self, context: ServerContext, regions: RegionRouter) -> None:
        super().__init__(context)
        self._regions = regions
        #: region -> index of its log up to which its revoked keys are known.
        self._known: dict[str, int] = {}

    async def reconcile(self) -> float:
        """Ask each of the other regions once."""
        for region in self._regions.others():
            try:
                await self._poll(region)
            except EncampError as error:
                log.debug("region %s does not say which keys it has revoked: %s", region, error)
        return INTERVAL_S

    async def _poll(self, region: str) -> None:
        known = self._known.get(region, 0)
        request = RevokedKeysRequest(after_index=known, allow_stale=True)
        answer = await self._regions.call(region, KEY_REVOKED, request, timeout_s=_CALL_S)
        if answer.index < known:
            # its cluster was restored from a backup, or this server lags: read all keys again
            self._known.pop(region)
            return
        await self._revoke(region, answer.keys)
        self._known[region] = answer.index

    async def _revoke(self, region: str, revoked: Sequence[EnrolledKey]) -> None:
        """Revoke those of another region's revoked keys that are not revoked here yet."""
        keys = self._context.state.keys
        now = self._context.clock.now_ns()
        to_revoke = []
        for key in revoked:
            ours = keys.get(key.id)
            if ours is None or not ours.revoked:
                to_revoke.append(key)
        if not to_revoke:
            return
        for key in to_revoke:
            if keys.get(key.id) is None:
                # only an enrolled key can be revoked, so enrol a placeholder that belongs to no node
                placeholder = EnrolledKey(id=key.id, role=KeyRole.NODE, name=f"{key.name} in {region}")
                await self._context.propose(KeyEnrol(time_ns=now, key=placeholder))
        await self._context.propose(KeysRevoke(time_ns=now, ids=tuple(key.id for key in to_revoke)))
        named = ", ".join(key.id[:12] for key in to_revoke)
        log.warning("keys are refused because region %s has revoked them: %s", region, named)
