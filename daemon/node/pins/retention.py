"""Lets go of kept images once the leader has said that no job needs them. Without a leader, all of them stay."""

import asyncio
import logging

from daemon.api.pins import NODE_KEPT_IMAGES, KeptImagesRequest
from daemon.model.errors import EncampError
from daemon.node.drivers.manager import DriverManager
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from plugins.driver import DriverError

log = logging.getLogger("encamp.node")

_INTERVAL_S = 300.0
_CALL_S = 15.0


class ImageRetention:
    def __init__(self, identity: Identity, server: ServerPort, drivers: DriverManager) -> None:
        self._identity = identity
        self._server = server
        self._drivers = drivers

    async def run(self) -> None:
        """Runs for ever."""
        while True:
            await asyncio.sleep(_INTERVAL_S)
            await self.release_unwanted()

    async def release_unwanted(self) -> None:
        for store in self._drivers.image_stores():
            try:
                if idle := await store.idle():
                    request = KeptImagesRequest(
                        node_id=self._identity.node_id, secret_id=self._identity.secret_id, images=tuple(idle)
                    )
                    answer = await self._server.call(NODE_KEPT_IMAGES, request, timeout_s=_CALL_S)
                    await store.release(answer.unwanted)
            except (EncampError, DriverError, TimeoutError) as error:
                log.debug("kept images stay for now: %s", error)
