"""The adapter between the blocking Docker SDK and the driver's loop; the only module that imports the SDK.

Theory: short requests run in a bounded pool of threads; streams are sockets on the event loop (stream.py). The SDK is
imported at the first request, because that takes 120 ms. Every failure becomes EngineDown (no answer: nothing is known,
a retry may help) or EngineError (the engine refused). The messages are for the person who wrote the job.
"""

import asyncio
import random
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any, Final

lazy import docker
lazy import docker.errors
lazy import requests
lazy import requests.exceptions

from plugins.docker_driver.facts import is_podman
from plugins.docker_driver.stream import (
    CONNECT_TIMEOUT_S,
    Address,
    EngineDown,
    EngineError,
    open_stream,
    unreachable,
)
from plugins.tls import client_context

THREADS: Final = 8
CALL_TIMEOUT_S: Final = 60
QUESTION_TIMEOUT_S: Final = 4.0
#: the API of Engine 23.0, which reads rotated log files with new code.
FOLLOWS_API: Final = (1, 42)


def pauses(first_s: float = 0.1, most_s: float = 5.0) -> Iterator[float]:
    """Growing pauses with jitter between attempts, without an end: the caller has the deadline."""
    pause_s = first_s
    while True:
        yield pause_s * random.uniform(0.5, 1.0)
        pause_s = min(pause_s * 2, most_s)


class Engine:
    """One engine. Owned by the driver; `close` ends its threads."""

    def __init__(self, address: Address) -> None:
        self.address = address
        #: opens a stream on the loop.
        self.stream = partial(open_stream, address)
        self._client: docker.APIClient | None = None
        self._follows: bool | None = None
        self._info: dict[str, Any] | None = None
        self._pool = ThreadPoolExecutor(THREADS, thread_name_prefix="docker")
        # hundreds of connections at once could overflow the backlog of the socket
        self._inspections = asyncio.Semaphore(THREADS)
        self._lock = threading.Lock()
        self._is_closed = False

    async def call[T](self, question: Callable[[Any], T]) -> T:
        """Call the engine through the SDK. Raises EngineDown or EngineError.

        Cost: one thread for each call. If the caller is cancelled, the thread still finishes the call.
        """
        return await asyncio.get_running_loop().run_in_executor(self._pool, self._ask, question)

    def _ask[T](self, question: Callable[[Any], T]) -> T:
        """Runs in a thread: one call, with its failures translated."""
        self._check_listening()
        client: docker.APIClient | None = None
        try:
            client = self._connected()
            return question(client)
        except docker.errors.APIError as error:
            status = error.response.status_code if error.response is not None else 500
            raise EngineError(
                str(error.explanation or error).strip(), status=status, recoverable=status >= 500
            ) from error
        except requests.exceptions.Timeout as error:
            raise self._too_slow(CALL_TIMEOUT_S) from error
        except (requests.exceptions.RequestException, docker.errors.DockerException, OSError) as error:
            self._forget()
            raise EngineDown(unreachable(self.address)) from error
        finally:
            if client is not None and client is not self._client:
                client.close()  # another thread has dropped or closed it meanwhile

    def _too_slow(self, timeout_s: float) -> EngineDown:
        return EngineDown(f"the Docker engine at {self.address.url} did not respond within {timeout_s:g} s")

    def _check_listening(self) -> None:
        """Test the connection before the SDK does, because the SDK leaks a socket when a connection is refused."""
        if not self.address.socket_path:
            return
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as knock:
                knock.settimeout(CONNECT_TIMEOUT_S)
                knock.connect(self.address.socket_path)
        except OSError as error:
            self._forget()
            raise EngineDown(unreachable(self.address)) from error

    def _connected(self) -> docker.APIClient:
        """The client. It is created again after the engine was down, because the engine's version may be another."""
        if self._client is not None:
            return self._client
        # created outside of the lock: an engine that hangs must not block `close`
        made = self._new_client()
        with self._lock:
            if self._client is None and not self._is_closed:
                self._client = made
            found = self._client
        if found is not made:
            made.close()
        if found is None:
            raise EngineDown("the docker driver is closed")
        return found

    def _new_client(self) -> docker.APIClient:
        address = self.address

        class Tls(docker.TLSConfig):
            def configure_client(self, client: Any) -> None:
                super().configure_client(client)
                # the context that urllib3 would create rejects a usual private CA
                pools = client.get_adapter("https://").poolmanager
                pools.connection_pool_kw["ssl_context"] = client_context(ca_file=address.ca)

        tls: docker.TLSConfig | None = None
        if address.has_tls:
            pair = (address.cert, address.key) if address.cert else None
            tls = Tls(client_cert=pair, ca_cert=address.ca or None, verify=True)
        return docker.APIClient(
            base_url=self.address.url, version="auto", timeout=CALL_TIMEOUT_S, tls=tls or False
        )

    def _forget(self) -> None:
        with self._lock:
            client, self._client = self._client, None
        self._follows = self._info = None
        if client is not None:
            client.close()

    async def ask_json(self, path: str) -> dict[str, Any]:
        """A quick request without the SDK, for fingerprints. Raises EngineDown within seconds."""
        try:
            async with asyncio.timeout(QUESTION_TIMEOUT_S):
                async with self.stream("GET", path) as stream:
                    async for found in stream.json_lines():
                        return found
        except TimeoutError as error:
            raise self._too_slow(QUESTION_TIMEOUT_S) from error
        return {}

    async def ping(self) -> None:
        """Raises EngineDown within seconds, also if the engine hangs. A refusal is a response."""
        try:
            with suppress(EngineError):
                async with asyncio.timeout(QUESTION_TIMEOUT_S), self.stream("GET", "/_ping"):
                    return
        except TimeoutError as error:
            raise self._too_slow(QUESTION_TIMEOUT_S) from error

    async def follows_rotation(self) -> bool:
        """True when a log stream that follows is exact while the engine's log files rotate (Docker 23.0).

        That of Podman never is: when the container ends, it skips lines that the reader is not ready for.
        """
        if self._follows is None:
            # the client knows it from connecting; podman may take seconds to answer a request for its version
            version = await self.call(lambda client: str(client.api_version))
            major, _, minor = version.partition(".")
            is_recent = (int(major), int(minor or 0)) >= FOLLOWS_API
            self._follows = is_recent and not is_podman(await self.info())
        return self._follows

    async def info(self) -> dict[str, Any]:
        """The engine's description of itself; requested once for each connection."""
        if self._info is None:
            self._info = await self.call(lambda client: dict(client.info()))
        return self._info

    async def inspect(self, container: str) -> dict[str, Any]:
        """Everything the engine knows of a container. Raises EngineDown, or EngineError 404.

        It takes no thread. Otherwise a container that runs would not be reported until all queued starts were over.
        """
        try:
            async with (
                asyncio.timeout(CALL_TIMEOUT_S),
                self._inspections,
                self.stream("GET", f"/containers/{container}/json", answer_timeout_s=None) as stream,
            ):
                return await stream.json()
        except TimeoutError as error:
            raise self._too_slow(CALL_TIMEOUT_S) from error
        except EngineDown:
            self._forget()
            raise

    async def wait_stopped(self, container: str) -> None:
        """Wait until the container does not run. Raises EngineDown when the engine stops meanwhile."""
        path = f"/containers/{container}/wait"
        async with self.stream("POST", path, answer_timeout_s=None) as stream:
            async for _ in stream.json_lines():
                return
        raise EngineDown("the Docker engine disconnected while the driver waited for a container")

    async def close(self) -> None:
        """Close connections and end the threads, without waiting for an engine that hangs."""
        self._is_closed = True
        self._forget()
        self._pool.shutdown(wait=False, cancel_futures=True)
        await asyncio.sleep(0)
