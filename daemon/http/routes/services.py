"""Service discovery."""

from collections.abc import Sequence
from typing import Any

from daemon.api.services import (
    ALLOC_SERVICES,
    JOB_SERVICES,
    SERVICE_DELETE,
    SERVICE_GET,
    SERVICE_LIST,
    ServiceStub,
)
from daemon.http.exchange import Exchange
from daemon.http.listing import listed
from daemon.http.route import route, serve
from daemon.model.networking.service import ServiceInstance, chosen, read_choose

serve(JOB_SERVICES, summary="The service instances of a job.", answer="instances", missing="job not found")
serve(
    ALLOC_SERVICES,
    summary="The service instances of an allocation.",
    answer="instances",
    missing="alloc not found",
)
serve(
    SERVICE_DELETE,
    summary="Remove one instance of a service.",
    answer=None,
    missing="service registration not found",
)


@route(SERVICE_LIST)
async def services(exchange: Exchange) -> list[dict[str, Any]]:
    """The names and tags of the services, by namespace."""
    found: dict[str, list[dict[str, Any]]] = {}
    for stub in await listed(
        exchange, SERVICE_LIST, "services", view=lambda each: _name(each) | {"Namespace": each.namespace}
    ):
        found.setdefault(stub.namespace, []).append(_name(stub))
    return [{"Namespace": namespace, "Services": each} for namespace, each in found.items()]


def _name(stub: ServiceStub) -> dict[str, Any]:
    return {"ServiceName": stub.service_name, "Tags": stub.tags}


@route(SERVICE_GET)
async def service(exchange: Exchange) -> Sequence[ServiceInstance]:
    """The instances of a service that work; with `all`, also those whose checks fail."""
    fields: dict[str, Any] = {"name": exchange.path["name"], "passing": "all" not in exchange.query}
    choose = read_choose(text) if (text := exchange.query.get("choose")) else None
    found = await listed(exchange, SERVICE_GET, "instances", **fields)
    return found if choose is None else chosen(found, *choose)
