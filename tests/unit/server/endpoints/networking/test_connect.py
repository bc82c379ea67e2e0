"""Intentions, the certificates of nodes, and what `job why` says about upstreams."""

import asyncio

import pytest
from cryptography import x509
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.networking.connect import Connect, SidecarProxy, SidecarService, Upstream
from daemon.model.networking.intention import Intention, identity_in, parts
from daemon.model.networking.service import Health, Service, ServiceInstance
from daemon.model.node import NodeNetwork
from daemon.model.resources import Network
from daemon.model.scopes import Namespace
from daemon.node.connect.mesh import _new_key
from tests.support.serverkit import Kit, make_job, make_node


@pytest.fixture
async def kit():
    kit = await Kit().start()
    await kit.call(api.NAMESPACE_PUT, api.NamespacePutRequest(spec=Namespace(name="shop")))
    yield kit
    await kit.close()


async def put(kit, source, destination, action="allow", **more):
    (source_namespace, source_name), (namespace, name) = parts(source), parts(destination)
    intention = Intention(
        source_namespace=source_namespace, source_name=source_name, destination_name=name, action=action
    )
    await kit.call(
        api.INTENTION_PUT, api.IntentionPutRequest(namespace=namespace, intention=intention, **more)
    )


async def allowed(kit, source, destination="db"):
    return (
        await kit.call(api.INTENTION_CHECK, api.IntentionCheckRequest(source=source, destination=destination))
    ).allowed


async def running(kit, name="web", upstream="db"):
    """A running allocation with a sidecar, and its node."""
    networks = (
        NodeNetwork(device="eth0", ip="10.0.0.1"),
        NodeNetwork(device="b", ip="172.26.64.1", mode="bridge"),
    )
    resources = replace(make_node().node_resources, networks=networks)
    node = await kit.node(attributes={ATTRIBUTE: str(LEVEL), "network.bridge": "x"}, node_resources=resources)
    proxy = SidecarProxy(
        upstreams=(Upstream(destination_name=upstream, local_bind_port=1),) if upstream else ()
    )
    service = Service(
        name=name, port_label="80", connect=Connect(sidecar_service=SidecarService(proxy=proxy))
    )
    await kit.run_and_settle(
        make_job(name, group={"networks": (Network(mode="bridge"),), "services": (service,)})
    )
    [alloc] = kit.live(name)
    await kit.report(node, alloc, ClientStatus.RUNNING)
    return node, kit.live(name)[0]


async def test_each_intention_beats_the_less_exact_ones(kit):
    assert await allowed(kit, "web") and not await allowed(kit, "shop/web")
    order = [
        ("*/*", "*"),
        ("shop/*", "*"),
        ("shop/web", "*"),
        ("*/*", "db"),
        ("shop/*", "db"),
        ("shop/web", "db"),
    ]
    for at, pair in enumerate(order):
        await put(kit, *pair, "deny" if at % 2 else "allow")
        assert await allowed(kit, "shop/web") is not bool(at % 2), pair


async def test_intentions_are_replaced_only_on_request_and_end_with_their_namespaces(kit):
    await put(kit, "shop/web", "db")
    with pytest.raises(Conflict, match="-replace"):
        await put(kit, "shop/web", "db", "deny")
    await put(kit, "shop/web", "db", "deny", replace=True)
    assert not await allowed(kit, "shop/web")
    await put(kit, "web", "shop/api")
    await put(kit, "web", "db")
    assert len((await kit.call(api.INTENTION_LIST, api.Query())).intentions) == 2
    await kit.call(api.NAMESPACE_DELETE, api.NameWrite(name="shop"))
    left = (await kit.call(api.INTENTION_LIST, api.Query(namespace="*"))).intentions
    assert [str(each) for each in left] == ["default/web => default/db (allow)"]
    with pytest.raises(NotFound):
        await put(kit, "web", "shop/api")
    with pytest.raises(NotFound):
        await kit.call(api.INTENTION_DELETE, api.IntentionDeleteRequest(source="api", destination="db"))


async def test_a_request_cannot_reach_beyond_its_namespace(kit):
    other = Intention(namespace="shop", source_name="web", destination_name="db")
    for operation, request in [
        (api.INTENTION_PUT, api.IntentionPutRequest(intention=other)),
        (
            api.INTENTION_PUT,
            api.IntentionPutRequest(intention=replace(other, namespace="", destination_name="a/b")),
        ),
        (
            api.INTENTION_PUT,
            api.IntentionPutRequest(intention=replace(other, namespace="", source_namespace="*")),
        ),
        (api.INTENTION_DELETE, api.IntentionDeleteRequest(source="web", destination="shop/db")),
        (api.INTENTION_CHECK, api.IntentionCheckRequest(source="web", destination="shop/db")),
    ]:
        with pytest.raises(InvalidInput):
            await kit.call(operation, request)


async def test_a_node_gets_certificates_only_for_the_services_that_it_runs(kit):
    node, alloc = await running(kit)
    asked = api.MeshSignRequest(
        node_id=node.id, secret_id=node.secret_id, alloc_id=alloc.id, service="web", public_key=_new_key()[1]
    )
    [leaf] = x509.load_pem_x509_certificates((await kit.call(api.NODE_MESH_SIGN, asked)).chain.encode())
    names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert [identity_in(each.value) for each in names] == ["default/web"]
    other = await kit.node("n2")
    for wrong in (replace(asked, service="db"), replace(asked, node_id=other.id, secret_id=other.secret_id)):
        with pytest.raises(PermissionDenied):
            await kit.call(api.NODE_MESH_SIGN, wrong)

    watch = api.MeshTrustRequest(node_id=node.id, secret_id=node.secret_id, namespaces=("default",))
    before = await kit.call(api.NODE_MESH_TRUST, watch)
    waiting = asyncio.ensure_future(
        kit.call(api.NODE_MESH_TRUST, replace(watch, min_query_index=before.index))
    )
    root_id = (await kit.call(api.MESH_ROTATE, api.MeshRotateRequest())).root_id
    after = await asyncio.wait_for(waiting, 5)
    assert after.root_id == root_id != before.root_id and after.roots.startswith(before.roots)
    assert (await kit.call(api.NODE_MESH_SIGN, asked)).chain.count("BEGIN") == 2
    await kit.call(api.MESH_ROTATE, api.MeshRotateRequest(revoke=True))
    assert (await kit.call(api.NODE_MESH_TRUST, watch)).roots.count("BEGIN") == 1

    await kit.report(node, alloc, ClientStatus.COMPLETE)
    with pytest.raises(PermissionDenied):
        await kit.call(api.NODE_MESH_SIGN, asked)


async def test_why_names_upstreams_that_lead_nowhere(kit):
    async def said():
        return " ".join((await kit.why("web")).groups[0].lines)

    async def register(name, status):
        offered = ServiceInstance(id=name, service_name=name, address="10.0.0.1", port=1, status=status)
        update = api.NodeUpdateAllocRequest(
            node_id=node.id, secret_id=node.secret_id, updates=(db,), services={db.id: (offered,)}
        )
        await kit.call(api.NODE_UPDATE_ALLOC, update)

    await running(kit)
    assert "the upstream db has no healthy instance" in await said()
    node, db = await running(kit, "db", "")
    await register("db", Health.PASSING)
    assert "the upstream db is not in the mesh" in await said()
    await register("db-sidecar-proxy", Health.FAILING)
    assert "no healthy instance" in await said()
    await register("db-sidecar-proxy", Health.PASSING)
    assert not await said()
    status = await kit.call(api.MESH_STATUS, api.Query())
    assert status.upstreams == (
        api.MeshUpstream(source="default/web", destination="default/db", allowed=True, healthy=1),
    )
    assert len(status.alloc_ids) == 2
    await put(kit, "*", "db", "deny")
    assert "are denied; `encamp intention create -replace -namespace default web db`" in await said()
