"""Makes unary gRPC calls with grpclib.

Theory: calls are rare, so each has a connection of its own, and nothing is left to go stale when a task restarts. The
server is a user's task: the call has a deadline, and the connection is closed when the answer exceeds `ANSWER_MAX`.
"""

import asyncio
import ssl
from contextlib import suppress
from typing import Any, NamedTuple

from grpclib.client import Channel, UnaryUnaryMethod
from grpclib.config import Configuration
from grpclib.encoding.base import CodecBase
from grpclib.exceptions import GRPCError, ProtocolError, StreamTerminatedError
from grpclib.protocol import H2Protocol
from h2.exceptions import H2Error

from daemon.node.grpc.codec import Message, decode, encode
from daemon.node.grpc.errors import GrpcError

#: bytes that a server may send for one call.
ANSWER_MAX = 256 * 1024
_MESSAGE_MAX = 1000


class Address(NamedTuple):
    """A TCP address, or with `path` a Unix socket. `server_name`: the name in the certificate; "": the host."""

    host: str = "localhost"
    port: int = 0
    path: str = ""
    tls: ssl.SSLContext | None = None
    server_name: str = ""


class _Codec(CodecBase):
    __content_subtype__ = "proto"

    def encode(self, message: Any, message_type: Any) -> bytes:
        return encode(message)

    def decode(self, data: bytes, message_type: Any) -> Any:
        return decode(data, message_type)


class _LimitedChannel(Channel):
    """grpclib has no limit for the size of a message."""

    received = 0

    def _protocol_factory(self) -> H2Protocol:
        protocol = super()._protocol_factory()
        receive = protocol.data_received

        def data_received(data: bytes) -> None:
            self.received += len(data)
            if self.received > ANSWER_MAX:
                protocol.processor.close()
                return
            try:
                receive(data)
            except ValueError, LookupError, NotImplementedError:
                # a frame or header that grpclib cannot handle; asyncio would log a traceback for each call
                protocol.processor.close("the server does not speak gRPC")

        protocol.data_received = data_received  # type: ignore[method-assign]
        return protocol


async def call[M: Message](
    address: Address, method: str, request: Message, answer: type[M], *, timeout_s: float
) -> M:
    """Call a method, such as "/grpc.health.v1.Health/Check". Raises: GrpcError."""
    where: dict[str, Any] = (
        {"path": address.path} if address.path else {"host": address.host, "port": address.port}
    )
    config = Configuration(ssl_target_name_override=address.server_name or None)
    channel = _LimitedChannel(**where, codec=_Codec(), ssl=address.tls, config=config)
    # the default for a socket is its path, which servers refuse as a host name
    host = address.server_name or (f"[{address.host}]" if ":" in address.host else address.host)
    channel._authority = host if address.path else f"{host}:{address.port}"
    try:
        async with asyncio.timeout(timeout_s):
            return await UnaryUnaryMethod(channel, method, type(request), answer)(request, timeout=timeout_s)
    except GRPCError as error:
        raise GrpcError(error.status.name, (error.message or "")[:_MESSAGE_MAX]) from None
    except TimeoutError:
        raise GrpcError("DEADLINE_EXCEEDED", f"no response within {timeout_s:g} s") from None
    except (OSError, StreamTerminatedError, ProtocolError, H2Error) as error:
        if channel.received > ANSWER_MAX:
            raise GrpcError("INTERNAL", f"the response is larger than {ANSWER_MAX} bytes") from None
        raise GrpcError("UNAVAILABLE", str(error) or type(error).__name__) from None
    except (ValueError, AssertionError, NotImplementedError) as error:
        # grpclib asserts that a message is complete, and does not implement compression
        raise GrpcError("INTERNAL", f"the response cannot be read: {error}") from None
    except Exception as error:
        # grpclib fails with errors such as AttributeError when the server closes the connection early
        raise GrpcError("UNAVAILABLE", f"the connection was lost ({error!r})") from None
    finally:
        with suppress(AttributeError):
            channel.close()
