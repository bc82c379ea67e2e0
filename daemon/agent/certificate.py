"""Keeps the agent's HTTPS certificate current, for `tls { auto = true }`.

Theory: key and certificate are one file, which is replaced atomically, and lets an agent serve HTTPS while there is no
leader. The agent asks for a new certificate at each start, when the root changes, and after a third of the lifetime.
"""

import asyncio
import logging
import random
import time
from collections.abc import Callable
from pathlib import Path

from daemon import pki
from daemon.aio.retry import backoff_s
from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.node.ports import ServerPort
from plugins.private import replace_private_file

log = logging.getLogger("encamp.http")

_WATCH_S = 60.0
_RETRY_MAX_S = 10.0
#: so many failures are usual while a cluster starts.
_QUIET_FAILURES = 6


class Renewal:
    """`run` is its loop. `on_renewed` is called when the file has changed."""

    def __init__(
        self,
        server: ServerPort,
        node_id: str,
        names: tuple[str, ...],
        ttl_s: float,
        path: Path,
        on_renewed: Callable[[], None],
    ) -> None:
        self._server = server
        self._node_id = node_id
        self._names = names
        self._ttl_s = ttl_s
        self._path = path
        self._on_renewed = on_renewed
        #: why the certificate that is due has not come.
        self.problem = ""

    async def run(self) -> None:
        failures, jitter = 0, random.Random()
        while True:
            try:
                signed = await self._renew()
            except (EncampError, OSError) as error:
                failures, self.problem = failures + 1, f"the certificate cannot be renewed: {error}"
                if failures % 500 == _QUIET_FAILURES:
                    log.warning("%s; retrying", self.problem)
                await asyncio.sleep(backoff_s(failures, first_s=0.1, max_s=_RETRY_MAX_S, random_=jitter))
            else:
                failures, self.problem = 0, ""
                await self._until_due(signed)

    async def _renew(self) -> api.HttpsSignResponse:
        key = pki.new_key()
        request = api.HttpsSignRequest(
            node_id=self._node_id,
            public_key=pki.public_pem(key),
            ttl_ns=int(self._ttl_s * NS_PER_S),
            names=self._names,
        )
        signed = await self._server.call(api.HTTPS_SIGN, request, timeout_s=_RETRY_MAX_S)
        content = signed.certificate + pki.private_pem(key)
        await asyncio.to_thread(replace_private_file, self._path, content.encode(), sync=True)
        self._on_renewed()
        log.info("the HTTPS certificate was renewed")
        return signed

    async def _until_due(self, signed: api.HttpsSignResponse) -> None:
        """Counts by the time of day, as clients do: it passes during a suspension, and may be corrected either way."""
        issued_s, index = time.time(), signed.index
        while -1 < (age_s := time.time() - issued_s) < self._ttl_s / 3:
            wait_s = min(self._ttl_s / 3 - age_s + 0.01, _WATCH_S)
            request = api.HttpsWatchRequest(
                node_id=self._node_id, min_query_index=index, max_query_time_ns=int(wait_s * NS_PER_S)
            )
            try:
                found = await self._server.call(api.HTTPS_WATCH, request, timeout_s=wait_s + _RETRY_MAX_S)
            except EncampError:
                await asyncio.sleep(min(wait_s, _RETRY_MAX_S))
                continue
            if found.root != signed.root:
                return
            index = max(index, found.index)
