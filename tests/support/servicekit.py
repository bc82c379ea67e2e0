"""Nodes that register instances of services with a server."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.service import ServiceInstance
from tests.support.serverkit import make_node


def instance(alloc, name="web", port=80, **facts):
    return ServiceInstance(
        id=f"{alloc.id}-{name}-{port}", service_name=name, address="10.0.0.1", port=port, **facts
    )


async def new_node(kit, name="n1"):
    """Older agents get no jobs with services."""
    return await kit.node(name, attributes={**make_node().attributes, ATTRIBUTE: str(LEVEL)})


async def offer(kit, node, alloc, *instances, status=ClientStatus.RUNNING):
    request = api.NodeUpdateAllocRequest(
        node_id=node.id,
        secret_id=node.secret_id,
        updates=(replace(alloc, client_status=status),),
        services={alloc.id: instances},
    )
    await kit.call(api.NODE_UPDATE_ALLOC, request)
