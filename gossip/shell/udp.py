"""UDP and TCP on the same port number, with asyncio.

Theory: this class reads the UDP socket itself, many packets at a time, because asyncio's endpoint needs one callback
for each. A packet that cannot be sent at once is dropped: UDP guarantees nothing, and gossip repeats its messages.
Inbound streams have a deadline, a limit of 128 at the same time (fewer if the process may open few files), and a
common limit for buffered bytes. A FrameReader reads each frame, and does not trust its header. A member that listens on
`::` reaches IPv4 members too: the kernel writes their addresses as `::ffff:10.0.0.1`, and only this module sees them in
that form.
"""

import asyncio
import errno
import ipaddress
import resource
import socket
from contextlib import suppress
from typing import Any

from gossip import limits
from gossip.errors import DecodeError
from gossip.model import Address
from gossip.shell.scope import Scope
from gossip.shell.transport import UNANSWERED, OnFrame, OnPacket, StreamFailed
from gossip.wire.stream import FrameReader

_CHUNK_BYTES = 64 * 1024
_BUFFER_BYTES = 1024 * 1024
_BIND_TRIES = 20
#: streams that asyncio opens before we can refuse the first, and streams that the kernel keeps waiting.
_ACCEPTED_AT_ONCE, _BACKLOG = 4, 128
#: strangers can open streams, so these get one in so many of the files that the process may open.
_FILES_PER_STREAM = 8
_MAPPED = "::ffff:"


class UdpTransport:
    """Listens on (host, port); port 0 means any free port."""

    def __init__(self, host: str, port: int, *, stream_timeout_s: float) -> None:
        self._host = host
        self._port = port
        self._stream_timeout_s = stream_timeout_s
        self._scope = Scope("gossip-streams")
        self._packets: socket.socket | None = None
        self._streams: socket.socket | None = None
        self._server: asyncio.Server | None = None
        self._head = b""
        self._buffered = 0
        self._inbound = 0
        self.streams_refused = 0

    async def open(self, on_packet: OnPacket, on_frame: OnFrame, head: bytes) -> Address:
        """Bind both sockets to the same port number. Raises: OSError."""
        self._on_packet, self._on_frame, self._head = on_packet, on_frame, head
        self._streams, self._packets = self._bind()
        address = self._packets.getsockname()[:2]
        # nothing is awaited before the server is known here, so that `close` can end it after a cancelled start
        self._server = await asyncio.start_server(
            self._accept,
            sock=self._streams,
            limit=_CHUNK_BYTES,
            backlog=_ACCEPTED_AT_ONCE,
            start_serving=False,
        )
        await self._server.start_serving()
        if self._streams is not None:  # or it was closed meanwhile
            self._streams.listen(_BACKLOG)
        asyncio.get_running_loop().add_reader(self._packets.fileno(), self._readable)
        return (str(address[0]), int(address[1]))

    def _bind(self) -> tuple[socket.socket, socket.socket]:
        family = socket.AF_INET6 if ipaddress.ip_address(self._host).version == 6 else socket.AF_INET
        for attempt in range(1, _BIND_TRIES + 1):
            streams = socket.socket(family, socket.SOCK_STREAM)
            packets = socket.socket(family, socket.SOCK_DGRAM)
            try:
                if self._host == "::":
                    streams.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
                    packets.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
                streams.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                streams.bind((self._host, self._port))
                packets.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
                packets.bind((self._host, streams.getsockname()[1]))
            except OSError as error:
                streams.close()
                packets.close()
                # the free TCP port may be in use for UDP: try another one
                if self._port or error.errno != errno.EADDRINUSE or attempt == _BIND_TRIES:
                    where = f"{self._host}:{self._port}"
                    raise OSError(
                        error.errno, f"cannot listen on {where} (UDP and TCP): {error.strerror}"
                    ) from error
                continue
            streams.setblocking(False)
            packets.setblocking(False)
            return streams, packets
        raise AssertionError("the last try returns or raises")

    # ---- packets

    def _readable(self) -> None:
        self._read(limits.DATAGRAMS_PER_TURN)

    def drain(self) -> None:
        """Read all waiting packets, up to the number that a full socket buffer can contain."""
        self._read(_BUFFER_BYTES // 64)

    def _read(self, count_max: int) -> None:
        for _ in range(count_max):
            packets = self._packets
            if packets is None:  # closed, perhaps as a result of the last packet
                return
            try:
                # one byte more than allowed, so that an oversized packet is detected
                data, source = packets.recvfrom(limits.PACKET_BYTES_MAX + 1)
            except BlockingIOError, InterruptedError:
                return
            except OSError:
                continue  # an ICMP error about an earlier packet; there is nothing to read
            self._on_packet(data, _plain(source))

    def send(self, address: Address, data: bytes) -> bool:
        """Send a packet, or drop it."""
        if self._packets is None:
            return False
        host, port = address
        if self._host == "::" and ":" not in host:
            host = _MAPPED + host
        try:
            self._packets.sendto(data, (host, port))
        except OSError, OverflowError, ValueError:
            return False
        return True

    # ---- streams

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        if self._inbound >= min(limits.STREAMS_INBOUND_MAX, files // _FILES_PER_STREAM):
            self.streams_refused += 1
            writer.transport.abort()
            return
        self._inbound += 1
        task = self._scope.spawn(self._serve(reader, writer), "inbound")
        if task is None:
            self._inbound -= 1
            writer.transport.abort()
        else:
            # a task that is cancelled before its first step runs no `finally`
            task.add_done_callback(lambda _: writer.transport.abort())

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = writer.get_extra_info("peername") or ("", 0)
        try:
            async with asyncio.timeout(self._stream_timeout_s):
                frame = await self._read_frame(reader)
                reply = await self._on_frame(frame, _plain(peer))
                if reply is not None:
                    writer.write(reply)
                    await writer.drain()
                    writer.write_eof()
        except DecodeError, TimeoutError, OSError, StreamFailed:
            self.streams_refused += 1
        finally:
            self._inbound -= 1
            await _close(writer)

    async def _read_frame(self, reader: asyncio.StreamReader) -> bytes:
        frames = FrameReader(self._head)
        held = 0
        try:
            while True:
                data = await reader.read(_CHUNK_BYTES)
                if not data:
                    raise StreamFailed("the connection ended within a frame" if held else UNANSWERED)
                held += len(data)
                self._buffered += len(data)
                if self._buffered > limits.STREAM_BUFFERED_BYTES_MAX:
                    raise StreamFailed("too many bytes wait in inbound streams")
                frame = frames.feed(data)
                if frame is not None:
                    return frame
        finally:
            self._buffered -= held

    async def exchange(self, address: Address, data: bytes, timeout_s: float) -> bytes:
        """Connect, send a frame, and read the answer. Raises: StreamFailed."""
        writer: asyncio.StreamWriter | None = None
        try:
            async with asyncio.timeout(timeout_s):
                reader, writer = await asyncio.open_connection(*address, limit=_CHUNK_BYTES)
                writer.write(data)
                await writer.drain()
                return await self._read_frame(reader)
        except (ConnectionResetError, BrokenPipeError) as error:
            raise StreamFailed(UNANSWERED) from error
        except TimeoutError as error:
            raise StreamFailed(f"no response within {timeout_s:.1f} s") from error
        except (OSError, OverflowError, ValueError) as error:
            raise StreamFailed(f"cannot connect: {error}") from error
        except DecodeError as error:
            raise StreamFailed(f"the response is not understood ({error})") from error
        finally:
            if writer is not None:
                await _close(writer)

    async def close(self) -> None:
        """Close both sockets and all streams."""
        if self._packets is not None:
            asyncio.get_running_loop().remove_reader(self._packets.fileno())
            self._packets.close()
            self._packets = None
        try:
            if self._streams is not None:
                # asyncio leaks a stream that it has just accepted if the server closes before the next iteration
                asyncio.get_running_loop().remove_reader(self._streams.fileno())
                await asyncio.sleep(0)
        finally:
            if self._server is not None:
                self._server.close()
                self._server = None
            if self._streams is not None:
                self._streams.close()
                self._streams = None
            await self._scope.close()


async def _close(writer: asyncio.StreamWriter) -> None:
    writer.close()
    with suppress(OSError, TimeoutError):
        async with asyncio.timeout(1.0):
            await writer.wait_closed()
    writer.transport.abort()


def _plain(source: tuple[Any, ...]) -> Address:
    return (str(source[0]).removeprefix(_MAPPED), int(source[1]))
