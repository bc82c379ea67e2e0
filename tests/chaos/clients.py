"""The steady users of six jobs. They never retry, and write what they see into the timeline."""

import http.client
import itertools
import json
import re
import socket
import ssl
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from typing import Any
from urllib.parse import urlsplit

from tests.chaos.machine import Machine
from tests.chaos.outside import Outside
from tests.chaos.programs import Failure
from tests.chaos.timeline import Health, Message, Request, Timeline
from tests.support.meanwhile import Meanwhile
from tests.support.webkit import serving

SHOP = "https://shop.example.com"
NOTES = "https://notes.example.com/cgi-bin/notes"
LEDGER = "https://ledger.example.com/cgi-bin/ledger"

#: a file in each kind of writable mount of the Compose project, as in image/cgi-bin/notes.
_NOTE_FILES = ("/volume/notes", "/anonymous/notes", "/uploads/notes", "/settings/notes", "/notes.db")
#: what each application responds with; the shop names its allocation.
_BODIES = {"shop": "[0-9a-f-]{36}", "db": "stored\n", "notes": "written\n", "ledger": "written\n"}
_API_PORT = 4646
_TIMEOUT_S = 15
#: the shop takes this long to respond at `_SLOW_PATH`.
SLOW_REQUEST_S = 15
_SLOW_PATH = "/export"
#: the worker calls every second, and the report every 20 s; a brief fault may cost some of its launches.
_SILENCE_S = {"worker": 10, "report": 120}


class Repeated(Meanwhile):
    """Starts `work` at a steady rate, also while earlier calls hang."""

    def __init__(self, work: Callable[[], None], pause_s: float) -> None:
        super().__init__()
        self.pause_s = pause_s
        self._call = work
        self._limit = int(2 * _TIMEOUT_S / pause_s)
        self._pool = ThreadPoolExecutor(self._limit)
        self._calls: set[Future[None]] = set()

    def step(self) -> None:
        for call in [call for call in self._calls if call.done()]:
            self._calls.remove(call)
            call.result()
        if len(self._calls) < self._limit:
            self._calls.add(self._pool.submit(self._call))

    def __exit__(self, *about: object) -> None:
        super().__exit__(*about)
        self._pool.shutdown()


class Clients:
    def __init__(self, machines: list[Machine], roots: str, token: str, cleanup: ExitStack) -> None:
        self.timeline = Timeline()
        self.outside = Outside(self._receive)
        cleanup.enter_context(serving(self.outside))
        #: the machines that DNS points at.
        self.ingresses = list(machines)
        #: the writes that the database and the Compose projects have acknowledged.
        self.orders: set[int] = set()
        self.notes: dict[str, set[int]] = {file: set() for file in _NOTE_FILES}
        self.entries: set[int] = set()
        #: the orders that a restore has undone.
        self.undone_orders: set[int] = set()
        #: how often each alert has fired.
        self.firings: Counter[str] = Counter()
        self._machines = machines
        self.tls = ssl.create_default_context(cadata=roots)
        self._token = token
        self._numbers = itertools.count()
        self._turns = {job: itertools.count() for job in _BODIES}
        self._shop_instances: dict[str, float] = {}

    @contextmanager
    def watching(self) -> Iterator[None]:
        """At the end, all requests have ended, and are in the timeline."""
        with (
            Repeated(self._browse, 0.33),
            Repeated(self._order, 1),
            Repeated(self._write_note, 2),
            Repeated(self._write_entry, 1),
            Repeated(partial(self._expect_call, "worker"), 1),
            Repeated(partial(self._expect_call, "report"), 1),
            Repeated(self._read_health, 5),
        ):
            yield

    def slow_requests(self) -> Repeated:
        """Keeps several requests open at each instance of the shop."""
        return Repeated(self._export, 1)

    def is_served(self, job: str) -> bool:
        """Whether the latest requests for the job have all succeeded, which takes in each ingress."""
        latest = self.timeline.requests_of(job)[-3:]
        if len(latest) < 3 or latest[-1].start_s < self.timeline.now_s() - 5:
            return False
        return not any(request.error for request in latest)

    def shop_instances(self) -> int:
        """How many have responded lately."""
        return sum(time_s > time.monotonic() - 5 for time_s in list(self._shop_instances.values()))

    def fetch(self, url: str, machine: Machine, method: str = "GET") -> str:
        """The body from that machine. Follows one redirect. Raises: Failure."""
        response, body = self._send(url, machine, method)
        if response.status == 308:
            response, body = self._send(response.headers["Location"], machine, method)
        if response.status != 200:
            raise Failure(
                f"status {response.status} from {machine.name} {' '.join(body.split())[:160]}".strip()
            )
        return body

    def _send(self, url: str, machine: Machine, method: str) -> tuple[http.client.HTTPResponse, str]:
        parts = urlsplit(url)
        is_api = parts.port == _API_PORT
        address = (machine.private_address, _API_PORT) if is_api else (machine.public_address, 443)
        headers = {"X-Nomad-Token": self._token} if is_api else {}
        try:
            with closing(http.client.HTTPConnection(parts.netloc)) as connection:
                connection.sock = socket.create_connection(address, _TIMEOUT_S)
                connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=parts.hostname)
                if parts.path == _SLOW_PATH:
                    connection.sock.settimeout(SLOW_REQUEST_S + _TIMEOUT_S)
                connection.request(method, parts.path, headers=headers)
                response = connection.getresponse()
                return response, response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"{error!r} from {machine.name}") from None

    def _request(self, job: str, url: str, method: str) -> str | None:
        """The body of a successful response."""
        timeline = self.timeline
        machines = list(self.ingresses) or self._machines
        machine = machines[next(self._turns[job]) % len(machines)]
        start_s = timeline.now_s()
        try:
            body = self.fetch(url, machine, method)
            if not re.fullmatch(_BODIES[job], body):
                raise Failure(f"a wrong response from {machine.name}: {body[:80]!r}")
        except Failure as failure:
            # an order passes through the shop, which says so when the database is the cause
            if job == "db" and "database:" not in str(failure):
                job = "shop"
            timeline.requests.append(Request(start_s, timeline.now_s(), job, str(failure)))
            return None
        timeline.requests.append(Request(start_s, timeline.now_s(), job))
        return body

    def _browse(self) -> None:
        instance = self._request("shop", f"{SHOP}/", "GET")
        if instance is not None:
            self._shop_instances[instance] = time.monotonic()

    def _export(self) -> None:
        self._request("shop", SHOP + _SLOW_PATH, "GET")

    def _order(self) -> None:
        number = next(self._numbers)
        if self._request("db", f"{SHOP}/orders/{number}", "POST") is not None:
            self.orders.add(number)

    def _write_note(self) -> None:
        number = next(self._numbers)
        if self._request("notes", f"{NOTES}/{number}", "POST") is not None:
            for notes in self.notes.values():
                notes.add(number)

    def _write_entry(self) -> None:
        number = next(self._numbers)
        if self._request("ledger", f"{LEDGER}/{number}", "POST") is not None:
            self.entries.add(number)

    def _expect_call(self, job: str) -> None:
        now_s = self.timeline.now_s()
        is_late = time.monotonic() - self.outside.called_s[job] > _SILENCE_S[job]
        error = f"no call for over {_SILENCE_S[job]} s" if is_late else ""
        self.timeline.requests.append(Request(now_s, now_s, job, error))

    def list_jobs(self, machine: Machine) -> Any:
        """From that machine's HTTP API. Raises: Failure."""
        return json.loads(self.fetch(f"https://{machine.private_address}:{_API_PORT}/v1/jobs", machine))

    def _read_health(self) -> None:
        timeline = self.timeline
        for machine in list(self.ingresses):
            with suppress(Failure):
                for job in self.list_jobs(machine):
                    timeline.health.append(Health(timeline.now_s(), job["ID"], job["Health"]))
                return

    def _receive(self, alert: dict[str, Any]) -> None:
        if alert["job"] == "stranger":
            return  # it is a part of the audits, and has no client that could judge its alerts
        message = Message(self.timeline.now_s(), alert["id"], alert["job"], alert["status"], alert["summary"])
        self.timeline.messages.append(message)
        if message.status == "firing":
            self.firings[message.id] += 1
