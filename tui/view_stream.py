"""The view stream, read in a thread of its own that reconnects for as long as the UI runs.

Theory: each frame names the servers of its region. When the connection is lost, they are tried in turn, if the user
has a key for them, and then those of the regions that were shown before. The one that answers becomes the
address of all commands.
"""

import os
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from copy import copy

from msgspec.structs import replace

from daemon.api.views import VIEW_STREAM, KnownServer, ViewFrame, ViewRequest, ViewSpec
from daemon.cli.connection import connect
from daemon.cli.connection.settings import Settings
from daemon.model.base import decode, encode
from daemon.model.errors import EncampError, Unavailable
from daemon.rpc.address import is_http

#: seconds without a frame after which the connection is given up; the server sends one every 5 s at least.
IDLE_TIMEOUT_S = 15.0
RETRY_S = 1.0


class ViewStream:
    """`subscribe` says what to show; `on_frame` and `on_lost` are called in the stream's thread."""

    def __init__(
        self, settings: Settings, on_frame: Callable[[ViewFrame], None], on_lost: Callable[[str], None]
    ) -> None:
        self.settings = settings
        self._on_frame = on_frame
        self._on_lost = on_lost
        self._spec = ViewSpec(table="jobs", count=0)
        self._lock = threading.Lock()
        self._wake, self._waker = os.pipe()
        os.set_blocking(self._wake, False)
        self._is_over = False
        self._must_reconnect = False
        #: the servers of each region that was shown since the cluster was chosen, the latest region first.
        self.known: dict[str, tuple[KnownServer, ...]] = {}
        self._thread = threading.Thread(target=self._run, name="view stream", daemon=True)

    def start(self) -> None:
        """Begin to connect."""
        self._thread.start()

    def subscribe(self, spec: ViewSpec) -> int:
        """Request another view. Returns the serial number of the frames that will show it."""
        with self._lock:
            self._spec = replace(spec, serial=self._spec.serial + 1)
            serial = self._spec.serial
        self._poke()
        return serial

    def reconnect(self, settings: Settings, *, same_cluster: bool = False) -> None:
        """Connect somewhere else, and change the settings of all commands."""
        with self._lock:
            # in one step: threads that copy the settings must not mix one cluster's token with another's address
            vars(self.settings).update(vars(settings))
            self.known, self._must_reconnect = self.known if same_cluster else {}, True
        self._poke()

    def _poke(self) -> None:
        if not self._is_over:
            os.write(self._waker, b"x")

    def _drain(self) -> None:
        with suppress(BlockingIOError):
            os.read(self._wake, 4096)

    def _run(self) -> None:
        while not self._is_over:
            with self._lock:
                self._must_reconnect, first = False, self.settings.address
                known = [each.address for servers in self.known.values() for each in servers]
            others = (
                [each for each in known if each != first.removeprefix("tcp://")]
                if self.settings.key_file and not is_http(first)
                else []
            )
            for address in (first, *others):
                if self._is_over or self._must_reconnect:
                    break
                try:
                    self._stream(address)
                except EncampError as error:
                    # the first line has no room for the address of a refusal
                    self._lose(error.details.get("why") or str(error))
                except TimeoutError:
                    self._lose("the agent has stopped responding")
                except Exception as error:
                    # without this thread, the screen would look current for ever
                    self._lose(f"internal error: {error!r}")
                if self.settings.address != first:
                    break
            if not (self._is_over or self._must_reconnect):
                time.sleep(RETRY_S)

    def _lose(self, why: str) -> None:
        if not (self._is_over or self._must_reconnect):
            self._on_lost(why)

    def _take(self, frame: ViewFrame, address: str) -> None:
        with self._lock:
            if self._must_reconnect:
                return
            self.settings.address = address
            others = {name: each for name, each in self.known.items() if name != frame.region}
            self.known = {frame.region: tuple(each for each in frame.servers if each.address), **others}
        self._on_frame(frame)

    def _stream(self, address: str) -> None:
        """Show frames until the connection ends."""
        with self._lock:
            if self._must_reconnect:
                return
            settings = copy(self.settings)
        with closing(connect.open_to(address, settings)) as connection:
            sent = self._spec
            request = ViewRequest(region=settings.region, token=settings.token, spec=sent)
            with connection.stream(VIEW_STREAM, request) as stream:
                heard_at = time.monotonic()
                while not (self._is_over or self._must_reconnect):
                    if connection.was_closed():
                        raise Unavailable("the agent has closed the connection")
                    ready, woken = stream.poll([self._wake], 1.0)
                    if woken:
                        self._drain()
                    if self._spec is not sent:
                        sent = self._spec
                        stream.send(encode(sent))
                    if ready:
                        data = stream.recv(0)
                        if data is None:
                            raise Unavailable("the server has closed the stream")
                        heard_at = time.monotonic()
                        self._take(decode(data, ViewFrame), address)
                    elif time.monotonic() - heard_at > IDLE_TIMEOUT_S:
                        raise TimeoutError

    def close(self) -> None:
        """End the thread."""
        if self._is_over:
            return
        self._poke()
        self._is_over = True
        if self._thread.is_alive():
            self._thread.join(1.0)
        os.close(self._wake)
        os.close(self._waker)
