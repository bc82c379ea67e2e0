"""Runs a gRPC check: asks the standard health service of a server.

Source: https://grpc.io/docs/guides/health-checking/
"""

import ssl
from typing import Annotated

from daemon.node.grpc.client import Address, call
from daemon.node.grpc.codec import Message
from daemon.node.grpc.errors import GrpcError
from daemon.node.services.probes import Probe, Result

_STATUSES = {0: "UNKNOWN", 1: "SERVING", 2: "NOT_SERVING", 3: "SERVICE_UNKNOWN"}


class HealthRequest(Message, frozen=True, kw_only=True):
    """`service` "": the whole server."""

    service: Annotated[str, 1] = ""


class HealthResponse(Message, frozen=True, kw_only=True):
    """`status`: 1 is SERVING."""

    status: Annotated[int, 1] = 0


async def check_health(probe: Probe, tls: ssl.SSLContext | None) -> Result:
    """Ask once."""
    address = Address(probe.host, probe.port, tls=tls, server_name=probe.server_name if tls else "")
    request = HealthRequest(service=probe.grpc_service)
    try:
        answer = await call(
            address, "/grpc.health.v1.Health/Check", request, HealthResponse, timeout_s=probe.timeout_s
        )
    except GrpcError as error:
        return Result(good=False, output=str(error))
    status = _STATUSES.get(answer.status, str(answer.status))
    return Result(good=status == "SERVING", output=f"the status is {status}")
