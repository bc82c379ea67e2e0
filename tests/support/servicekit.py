"""Nodes that register instances of services with a server."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.networking.service import ServiceInstance
from tests.support.virtual_time import time_ns


def instance(alloc, name="web", port=80, **facts):
    return ServiceInstance(
        id=f"{alloc.id}-{name}-{port}", service_name=name, address="10.0.0.1", port=port, **facts
    )


async def new_node(kit, name="n1"):
    return await kit.node(name)


async def offer(kit, node, alloc, *instances, status=ClientStatus.RUNNING):
    request = api.NodeUpdateAllocRequest(
        node_id=node.id,
        secret_id=node.secret_id,
        updates=(replace(alloc, client_status=status),),
        services={alloc.id: instances},
        sent_at_ns=time_ns(),
    )
    await kit.call(api.NODE_UPDATE_ALLOC, request)
