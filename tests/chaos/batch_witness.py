"""What the project of the round `batch` calls outside the cluster: a package index, and a witness of its runs."""

import base64
import hashlib
import hmac
import io
import json
import secrets
import zipfile
from collections.abc import Callable, Mapping
from pathlib import Path

from tests.chaos.batch_checks import Attempt
from tests.support.webkit import Answer, Handler, Web

_PROJECT = Path(__file__).with_name("stack") / "survey"
_MODULE = 'import hmac\n\n\ndef of(content):\n    return hmac.digest({key!r}, content, "sha256").hex()\n'
_WHEEL = "Wheel-Version: 1.0\nGenerator: chaos\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


class _Handler(Handler):
    do_POST = Handler.do_GET


class Witness(Web):
    """It knows a machine by the address that it calls from."""

    def __init__(self, address: str, machines: Mapping[str, str], now_s: Callable[[], float]) -> None:
        """`machines`: their names, by address."""
        super().__init__({"/start": self._start, "/end": self._end}, address, _Handler)
        self._machines = machines
        self._now_s = now_s
        #: only the wheel has it, so no result can be right without the dependency.
        self._key = secrets.token_bytes(16)
        # the nodes still have the environment of an earlier round
        self._version = f"1.{secrets.randbelow(10**9)}"
        self._publish()
        #: how long an input takes from now on.
        self.work_s = 0.0
        #: by input: how it fails from now on, in the words of main.py.
        self.failures: dict[str, str] = {}
        #: in the order of their starts.
        self.attempts: list[Attempt] = []
        #: the machine of each download of the wheel.
        self.downloads: list[str] = []

    def project(self) -> dict[str, str]:
        """Its files, by name."""
        files = {}
        for name in ("main.py", "pyproject.toml"):
            text = (_PROJECT / name).read_text()
            files[name] = text.replace("@URL@", self.url).replace("@VERSION@", self._version)
        return files

    def seal_of(self, content: bytes) -> str:
        return hmac.new(self._key, content, hashlib.sha256).hexdigest()

    # ---- the index ----

    def _publish(self) -> None:
        name = f"seal-{self._version}-py3-none-any.whl"
        metadata = f"Metadata-Version: 2.1\nName: seal\nVersion: {self._version}\n"
        info = f"seal-{self._version}.dist-info"
        files = {
            "seal.py": _MODULE.format(key=self._key),
            f"{info}/METADATA": metadata,
            f"{info}/WHEEL": _WHEEL,
        }
        self._wheel = _wheel_of(files, f"{info}/RECORD")
        # with the metadata beside it, a build downloads the wheel only to install it
        link = f'<a href="/{name}" data-core-metadata="true">{name}</a>'
        self.pages["/simple/seal/"] = Answer(link.encode(), headers={"Content-Type": "text/html"})
        self.pages[f"/{name}.metadata"] = metadata.encode()
        self.pages[f"/{name}"] = self._download

    def _download(self, request: Handler) -> Answer:
        self.downloads.append(self._machine_of(request))
        return Answer(self._wheel)

    # ---- the runs ----

    def _start(self, request: Handler) -> Answer:
        told = _body_of(request)
        failure = self.failures.get(told["input"], "")
        machine = self._machine_of(request)
        self.attempts.append(Attempt(told["input"], told["token"], machine, self._now_s(), failure=failure))
        return Answer(json.dumps({"seconds": self.work_s, "failure": failure}).encode())

    def _end(self, request: Handler) -> Answer:
        token = _body_of(request)["token"]
        [attempt] = (attempt for attempt in self.attempts if attempt.token == token)
        attempt.end_s = self._now_s()
        return Answer(b"{}")

    def _machine_of(self, request: Handler) -> str:
        address = request.client_address[0]
        return self._machines.get(address, address)


def _body_of(request: Handler) -> dict[str, str]:
    return json.loads(request.rfile.read(int(request.headers["Content-Length"])))


def _wheel_of(files: Mapping[str, str], record_name: str) -> bytes:
    wheel = io.BytesIO()
    record = ""
    with zipfile.ZipFile(wheel, "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
            digest = base64.urlsafe_b64encode(hashlib.sha256(text.encode()).digest()).decode().rstrip("=")
            record += f"{name},sha256={digest},{len(text)}\n"
        archive.writestr(record_name, f"{record}{record_name},,\n")
    return wheel.getvalue()
