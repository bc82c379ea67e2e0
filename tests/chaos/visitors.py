"""The users of the quiet route, whose requests all take long. They come for as long as the cluster exists.

Theory: a request that ends shows an ingress node that the route works, and would hide a wrong guess about the open
ones. So visitors come in waves, in which each ingress node gets one kind of visit, and no whole visit ends before an
alert would have been sent. A wave is longer than most rounds, so no round waits for it.
"""

import base64
import http.client
import itertools
import os
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial

from tests.chaos.checks import ALERT_S
from tests.chaos.clients import Clients
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, retry
from tests.support.meanwhile import Meanwhile

_HOST = "media.example.com"
_VISIT_S = ALERT_S
_CANCEL_AFTER_S = 4
_TIMEOUT_S = 15
#: at each ingress node, so many visitors arrive in a wave, so far apart.
_ARRIVALS = 7
_GAP_S = 5
_STEPS_OF_WAVE = _ARRIVALS + _VISIT_S // _GAP_S


class Visitors(Meanwhile):
    pause_s = _GAP_S

    def __init__(self, clients: Clients, machines: list[Machine]) -> None:
        super().__init__()
        self._clients = clients
        self._machines = machines
        self._steps = itertools.count()

    def open_first_pages(self) -> None:
        """A quick page at each ingress node, and one error, which must start no GET. Raises: Failure."""
        for machine in self._machines:
            retry(partial(self._open_page, machine, "/", 200), 60)
        self._open_page(self._machines[0], "/bug", 500)

    def step(self) -> None:
        wave, arrival = divmod(next(self._steps), _STEPS_OF_WAVE)
        if arrival >= _ARRIVALS:
            return
        visits = (self.slow_page, self.download, self.idle_websocket, self.cancelled_download)
        for number, machine in enumerate(self._machines):
            if machine not in self._clients.ingresses:
                continue
            visit = visits[(wave + number) % len(visits)]
            if arrival == 0:
                self._clients.timeline.remark(f"a wave of {visit.__name__} begins at {machine.name}")
            # the end of a cluster does not wait for its visitors
            threading.Thread(target=self._visit, args=(visit, machine), daemon=True).start()

    def _visit(self, visit: Callable[[Machine], None], machine: Machine) -> None:
        """A failure is no violation: no guarantee lets a request of minutes outlast its instance."""
        try:
            visit(machine)
        except Failure as failure:
            self._clients.timeline.remark(f"a visitor's {visit.__name__} has failed: {failure}")

    # ---- the kinds of visit ----

    def slow_page(self, machine: Machine) -> None:
        self._open_page(machine, f"/slow?{_VISIT_S}", 200)

    def download(self, machine: Machine) -> None:
        self._open_page(machine, f"/download?{_VISIT_S}", 200)

    def cancelled_download(self, machine: Machine) -> None:
        """As a viewer does who seeks in a video."""
        with self._get(machine, f"/download?{_VISIT_S}", 200) as response:
            leave_s = time.monotonic() + _CANCEL_AFTER_S
            while time.monotonic() < leave_s:
                if not response.read1():
                    raise Failure(f"it was cut off at {machine.name}")

    def idle_websocket(self, machine: Machine) -> None:
        upgrade = {
            "Connection": "Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
        }
        with self._get(machine, "/socket", 101, upgrade) as response, suppress(TimeoutError):
            # neither side sends anything, so the visit ends with the timeout
            response.fp.read(1)
            raise Failure(f"it was closed at {machine.name}")

    # ---- requests ----

    def _open_page(self, machine: Machine, path: str, status: int) -> None:
        with self._get(machine, path, status) as response:
            response.read()

    @contextmanager
    def _get(
        self, machine: Machine, path: str, status: int, headers: dict[str, str] | None = None
    ) -> Iterator[http.client.HTTPResponse]:
        """The response, before its body is read. Raises: Failure."""
        try:
            with closing(http.client.HTTPConnection(_HOST)) as connection:
                connection.sock = socket.create_connection((machine.public_address, 443), _TIMEOUT_S)
                connection.sock = self._clients.tls.wrap_socket(connection.sock, server_hostname=_HOST)
                connection.sock.settimeout(_VISIT_S + _TIMEOUT_S)
                connection.request("GET", path, headers={"User-Agent": "visitor", **(headers or {})})
                response = connection.getresponse()
                if response.status != status:
                    raise Failure(f"status {response.status} from {machine.name}")
                yield response
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"{error!r} from {machine.name}") from None
