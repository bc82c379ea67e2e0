"""Releases and backups of stack/tickets, while it has visitors, a WebSocket and a long job."""

import http.client
import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import count

from websockets.exceptions import WebSocketException
from websockets.sync.client import connect

from tests.chaos import alerts, django_images
from tests.chaos.cluster import Cluster
from tests.chaos.laptop import Laptop, invite
from tests.chaos.programs import Failure, Refusal, retry
from tests.chaos.registry import REGISTRY, registry_for
from tests.chaos.shipping import clean_up, import_image
from tests.support import images
from tests.support.meanwhile import Meanwhile

JOB = "tickets"
_HOST = f"{JOB}.example.com"
_RELEASES_PER_BACKUP = 3
_LONG_JOB_S = 300
_WAIT_MAX_S = 15
#: longer than the ingress holds a request.
_REQUEST_S = 130


class Visitors(Meanwhile):
    """They order two short jobs a second, at each ingress node in turn, also while earlier requests are held."""

    pause_s = 0.5

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self._cluster = cluster
        self._turns = count()
        self._pool = ThreadPoolExecutor(int(_REQUEST_S / self.pause_s))
        #: by the name of an order: how long its request took.
        self.served: dict[str, float] = {}
        self.failures: list[str] = []

    def socket(self) -> socket.socket:
        machines = self._cluster.machines
        address = machines[next(self._turns) % len(machines)].public_address
        plain = socket.create_connection((address, 443), _REQUEST_S)
        return self._cluster.clients.tls.wrap_socket(plain, server_hostname=_HOST)

    def ask(self, method: str, path: str) -> str:
        """Raises: Failure."""
        try:
            with closing(http.client.HTTPConnection(_HOST)) as connection:
                connection.sock = self.socket()
                connection.request(method, path)
                response = connection.getresponse()
                body = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise Failure(repr(error)) from None
        if response.status != 200:
            raise Failure(f"status {response.status}")
        return body

    def order(self, name: str, seconds: float = 0) -> None:
        began_s = time.monotonic()
        try:
            self.ask("POST", f"/{seconds}/{name}")
            self.served[name] = time.monotonic() - began_s
        except Failure as failure:
            self.failures.append(str(failure))
            self._cluster.timeline.remark(f"{JOB}: {failure}")

    def step(self) -> None:
        self._pool.submit(self.order, str(time.monotonic_ns()))

    def __exit__(self, *about: object) -> None:
        super().__exit__(*about)
        self._pool.shutdown()


class Chat(Meanwhile):
    """Keeps a WebSocket open, and counts how often it had to open one."""

    pause_s = 0.2

    def __init__(self, visitors: Visitors) -> None:
        super().__init__()
        self._visitors = visitors
        self.opened = 0

    def step(self) -> None:
        with suppress(OSError, WebSocketException):
            options = {"ping_interval": None, "close_timeout": 0, "open_timeout": _REQUEST_S}
            with connect(f"ws://{_HOST}", sock=self._visitors.socket(), **options) as websocket:
                self.opened += 1
                while not self._is_over.is_set():
                    with suppress(TimeoutError):
                        websocket.recv(1)


def busy_releases(cluster: Cluster) -> None:
    busy_app(cluster, releases=3, long_job_s=60)


def busy_app(cluster: Cluster, releases: int = 10, long_job_s: float = _LONG_JOB_S) -> None:
    operation = cluster.operation("busy-app", explains=alerts.of_failed_work(JOB))
    with operation, Laptop.of(cluster) as laptop, registry_for(*cluster.machines, laptop):
        _prepare(cluster, laptop)
        try:
            laptop.shell(invite(cluster, "-management"))
            _release(laptop, "0")
            visitors = Visitors(cluster)
            retry(lambda: [visitors.ask("GET", "/") for _ in cluster.machines], 60)
            visitors.order("long", long_job_s)
            with visitors, Chat(visitors) as chat:
                _work(cluster, laptop, visitors, chat, releases)
            _judge(cluster, visitors)
        finally:
            clean_up(cluster, JOB)


def _prepare(cluster: Cluster, laptop: Laptop) -> None:
    python = django_images.python_tar(cluster.engine.cache), django_images.PYTHON_CHANGES
    redis = images.redis_tar(), [f"ENV {images.PATH}", "WORKDIR /data"]
    for name, image in {"python:3": python, "postgres:17": images.postgres_image(), "redis:7": redis}.items():
        import_image(laptop, f"{REGISTRY}/{name}", *image)
    for file in filter(lambda path: path.is_file(), (cluster.share / JOB).iterdir()):
        laptop.write(f"{JOB}/{file.name}", file.read_bytes())


def _release(laptop: Laptop, version: str) -> None:
    laptop.write(f"{JOB}/version", version)
    laptop.shell(f"cd {JOB} && encamp deploy -var REGISTRY={REGISTRY} 2>&1")


def _work(cluster: Cluster, laptop: Laptop, visitors: Visitors, chat: Chat, releases: int) -> None:
    for number in range(1, releases + 1):
        cluster.timeline.remark(f"{JOB}: release {number}")
        _release(laptop, str(number))
        if visitors.ask("GET", "/") != str(number):
            raise Failure(f"the release {number} does not serve")
        if number % _RELEASES_PER_BACKUP == 0:
            opened = chat.opened
            laptop.shell(f"encamp volume backup -job {JOB}")
            if chat.opened != opened or not opened:
                raise Failure("no WebSocket has stayed open through a backup")
    cluster.timeline.remark(f"{JOB}: the slowest request so far took {max(visitors.served.values()):.1f} s")
    with suppress(Refusal):
        _release(laptop, "crash")
        raise Failure("`encamp deploy` of a release that crashes exited with 0")
    if visitors.ask("GET", "/") != str(releases):
        raise Failure("the release that crashes was not rolled back")


def _judge(cluster: Cluster, visitors: Visitors) -> None:
    if visitors.failures:
        raise Failure(f"{len(visitors.failures)} requests have failed, such as with {visitors.failures[0]}")

    def finished() -> dict[str, list[str]]:
        report = json.loads(visitors.ask("GET", "/report"))
        if missing := visitors.served.keys() - {each.split(",")[0] for each in report["done"]}:
            raise Failure(f"{len(missing)} jobs were not finished, such as {max(missing)}")
        return report

    report = retry(finished, _LONG_JOB_S)
    if sorted(report["uploads"]) != sorted(visitors.served):
        raise Failure("a request has arrived twice, or its upload is lost")
    wait_s = max(float(each.split(",")[1]) for each in report["done"])
    slowest_s = max(visitors.served.values())
    print(
        f"{len(visitors.served)} requests, the slowest in {slowest_s:.1f} s; a job waited at most {wait_s} s"
    )
    if wait_s >= _WAIT_MAX_S:
        raise Failure(f"a short job has waited {wait_s} s")
