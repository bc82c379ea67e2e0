"""Holds the requests of routes without an instance, or responds with a page, as also in a maintenance.

Theory: a file marks each pool that is closed. While it exists, Caddy asks this server before it forwards a request, and
leaves the request's body unread meanwhile. So a held request has reached no instance, and is sent once. Closing a pool
needs no reload, and an open one costs a request only the look for that file.
"""

import asyncio
import os
import re
import secrets
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from time import monotonic

from daemon.aio.futures import first
from daemon.aio.signal import Signal
from daemon.ingress import pages
from daemon.ingress.forwarding import CLIENT_HEADER, CLOSED_PREFIX
from daemon.ingress.table import Table
from daemon.model.networking.ingress import Frontend, Upstream
from daemon.model.networking.maintenance import JobPages
from plugins.private import private_directory

#: requests are held during so many seconds of an absence, and so many at once: of one route, and of all. The servers
#: end the wait when no instance is expected any more, so the time is only a bound: the default `healthy_deadline`.
HOLD_S, HELD_MAX, _HELD_IN_ALL_MAX = 300.0, 1000, 5000
#: Caddy passes on the client's headers, of which it accepts 1 MiB.
HEAD_BYTES_MAX = 2 << 20
#: held requests must not overflow the queue of an instance that has just started, which may have five places. So they
#: go on one by one, this far apart, unless all of them would then take longer than the second.
_RELEASE_GAP_S, _RELEASE_ALL_S = 0.025, 3.0
_EXCHANGE_S = 10.0
_REQUEST = re.compile(rb"GET /(?P<secret>\w+)/(?P<pool>\w+)")
_CLIENT = re.compile(rb"\r\n%b: ([!-~]+)\r\n" % CLIENT_HEADER.encode())
_PASS = b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n"


def _page_response(page: str) -> bytes:
    body = page.encode()
    headers = pages.HEADERS | {"Content-Length": str(len(body)), "Connection": "close"}
    head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"HTTP/1.1 503 Service Unavailable\r\n{head}\r\n".encode() + body


def _is_empty(frontend: Frontend, pool: Sequence[Upstream]) -> bool:
    takes_canaries = bool(frontend.route.canary_percent)
    return not frontend.redirect_to and not any(takes_canaries or not each.is_canary for each in pool)


class Gate:
    """The server that Caddy asks. Any local program can connect, so its URL has a secret."""

    def __init__(self, directory: Path) -> None:
        """`directory`: where Caddy looks for the files."""
        self.secret = secrets.token_hex(16)
        #: why the files do not match the table.
        self.problem = ""
        self._directory = directory
        self._empty: set[str] = set()
        #: by pool.
        self._pages: dict[str, JobPages] = {}
        self._proxies: tuple[str, ...] = ()
        #: by pool: until when its requests are held.
        self._held_until_s: dict[str, float] = {}
        self._held: Counter[str] = Counter()
        #: since there were none.
        self._most_held = 0
        self._changed = Signal()
        self._releasing = asyncio.Lock()

    def follow(
        self, table: Table, frontends: Sequence[Frontend], pools: Mapping[str, Sequence[Upstream]]
    ) -> None:
        """Open and close the pools. `frontends`: also those that Caddy has from earlier tables."""
        self._empty = {each.pool for each in frontends if _is_empty(each, pools.get(each.pool, ()))}
        of_jobs = {row.key: row for row in table.config.pages}
        self._pages = {
            each.pool: row for each in frontends if (row := of_jobs.get((each.namespace, each.job_id)))
        }
        self._proxies = table.settings.trusted_proxies + table.settings.proxy_protocol
        until_s = monotonic() + HOLD_S
        self._held_until_s = {
            pool: self._held_until_s.get(pool, until_s) for pool in self._empty.intersection(table.awaited)
        }
        self._changed.notify()
        try:
            self._mark(
                self._empty | {pool for pool, row in self._pages.items() if row.maintenance is not None}
            )
            self.problem = ""
        except OSError as error:
            self.problem = f"it can neither hold requests nor show pages: {error}"

    def _mark(self, closed: set[str]) -> None:
        """Raises: OSError."""
        private_directory(self._directory)
        wanted = {self._directory / f"{CLOSED_PREFIX}{pool}" for pool in closed}
        present = set(self._directory.glob(f"{CLOSED_PREFIX}*"))
        for path in present - wanted:
            path.unlink(missing_ok=True)
        for path in wanted - present:
            # Caddy's user owns the directory, so no link is followed. Newer versions of Caddy open the file
            with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL), "wb") as file:
                os.fchmod(file.fileno(), 0o644)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Respond to one question of Caddy: with a page, or with the permission to forward the request."""
        with suppress(OSError, EOFError, asyncio.LimitOverrunError):
            async with asyncio.timeout(_EXCHANGE_S):
                head = await reader.readuntil(b"\r\n\r\n")
            request = _REQUEST.match(head)
            if request is not None and secrets.compare_digest(request["secret"], self.secret.encode()):
                client = found[1].decode() if (found := _CLIENT.search(head)) else ""
                # Caddy closes the connection when its client has left
                writer.write(await first(self._response(request["pool"].decode(), client), reader.read(1)))
                async with asyncio.timeout(_EXCHANGE_S):
                    await writer.drain()
        writer.close()

    async def _response(self, pool: str, client: str) -> bytes:
        if not self._is_turned_away(pool, client):
            await self._hold(pool)
        if pool in self._empty or self._is_turned_away(pool, client):
            return _page_response(pages.page_of(self._pages.get(pool)))
        return _PASS

    def _is_turned_away(self, pool: str, client: str) -> bool:
        return pages.is_turned_away(self._pages.get(pool), client, self._proxies)

    def _left_s(self, pool: str) -> float:
        return self._held_until_s.get(pool, 0.0) - monotonic()

    async def _hold(self, pool: str) -> None:
        """Wait until the pool has an instance, if one is expected and the bounds allow it."""
        if self._left_s(pool) <= 0 or self._held[pool] >= HELD_MAX or self._held.total() >= _HELD_IN_ALL_MAX:
            return
        self._held[pool] += 1
        self._most_held = max(self._most_held if self._held.total() > 1 else 0, self._held.total())
        try:
            # the pool may close again before this request's turn, as at the end of an overtime
            while self._left_s(pool) > 0:
                await self._await_turn(pool)
        finally:
            self._held -= Counter([pool])

    async def _await_turn(self, pool: str) -> None:
        while (left_s := self._left_s(pool)) > 0:
            await self._changed.wait_past(self._changed.value, left_s)
        async with self._releasing:
            await asyncio.sleep(min(_RELEASE_GAP_S, _RELEASE_ALL_S / self._most_held))
