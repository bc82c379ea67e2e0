"""What the servers send to a node that answers Consul's API, and what they say about jobs that need it."""

import asyncio
from contextlib import aclosing

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import PermissionDenied
from daemon.model.networking.consul import NAMESPACES_ATTRIBUTE
from daemon.model.networking.service import Health, Service
from daemon.node.consul.feed import changes
from daemon.node.identity import Identity
from daemon.server.admission.consul_advice import consul_warnings
from daemon.server.config import ServerConfig
from daemon.server.endpoints.networking import consul
from tests.support.serverkit import Kit, make_job, make_node
from tests.support.servicekit import instance, new_node, offer


@pytest.fixture
async def kit():
    kit = await Kit(ServerConfig(data_dir=None, public_kv_prefixes=("fabio",))).start()
    yield kit
    await kit.close()


class Port:
    def __init__(self, kit):
        self._kit = kit

    async def call(self, method, request, *, timeout_s):
        return await self._kit.call(method, request)


def follow(kit, node, namespaces=("default",)):
    return aclosing(changes(Identity(node_id=node.id, secret_id=node.secret_id), Port(kit), namespaces))


def counts(change):
    return {each.name: len(each.instances) for each in change.services}


async def test_a_node_gets_all_services_in_pages_and_then_only_those_that_change(kit, monkeypatch):
    monkeypatch.setattr(consul, "PAGE_MAX", 2)
    node = await new_node(kit)
    await kit.run_and_settle(make_job("web"))
    (alloc,) = kit.allocs("web")
    a, b, c, d = (instance(alloc, name) for name in "abCd")
    await offer(kit, node, alloc, a, b)
    await offer(kit, node, alloc, a, b, c, d, instance(alloc, "d", 81, nomad_only=True))
    async with follow(kit, node) as feed, follow(kit, node, ("other",)) as other:
        first = await anext(feed)
        assert first.is_whole and counts(first) == dict.fromkeys("abcd", 1)
        assert [each.name for each in first.members if not each.rpc_port] == [node.name]
        assert not (await anext(other)).services
        waiting = asyncio.ensure_future(anext(feed))
        assert not (await asyncio.wait([waiting], timeout=1))[0]
        await offer(
            kit,
            node,
            alloc,
            replace(a, status=Health.FAILING),
            c,
            d,
            instance(alloc, "d", 81, nomad_only=True),
        )
        change = await asyncio.wait_for(waiting, 5)
        assert (counts(change), change.is_whole, change.members, change.keys) == (
            {"a": 1, "b": 0},
            False,
            None,
            None,
        )


async def test_only_variables_below_a_public_prefix_are_keys(kit):
    node = await new_node(kit)
    for path in ("fabio", "fabio/config", "fabio-secrets", "nomad/jobs"):
        await kit.call(api.VARIABLE_PUT, api.VariablePutRequest(path=path, items={"k": "v"}))
    async with follow(kit, node) as feed:
        assert [each.key for each in (await anext(feed)).keys] == ["fabio/k", "fabio/config/k"]
        await kit.call(api.VARIABLE_PUT, api.VariablePutRequest(path="fabio", items={"k": "new"}))
        assert (await anext(feed)).keys[0].value == "new"
    with pytest.raises(PermissionDenied):
        await kit.call(api.NODE_CATALOG, api.CatalogRequest(node_id=node.id, secret_id="wrong"))


async def test_with_acls_templates_list_nodes_only_where_an_operator_serves_the_list(kit):
    plain = await kit.node("plain")
    serving = await kit.node("serving", attributes={NAMESPACES_ATTRIBUTE: "default"})

    async def names(node):
        wants = (api.Want(kind=api.SourceKind.MEMBERS),)
        request = api.SourcesRequest(node_id=node.id, secret_id=node.secret_id, wants=wants)
        (found,) = (await kit.call(api.NODE_SOURCES, request)).found
        return found.is_refused or sorted(each.name for each in found.members if not each.rpc_port)

    assert await names(plain) == ["plain", "serving"]
    kit.server.context.has_acls = True
    assert (await names(plain), await names(serving)) == (True, ["plain", "serving"])


@pytest.mark.parametrize(
    ("text", "warns"),
    [
        ("postgres://db.service.consul:5432", True),
        ("rw.db.service.dc1.consul", True),
        ("http://${attr.unique.network.ip-address}:8500", True),
        ("--providers.consulCatalog=true", True),
        ("${attr.consul.version} localhost:85000 db.service.encamp", False),
    ],
)
def test_a_job_that_needs_consul_is_told_the_setting(text, warns):
    job = make_job(group={"meta": {"x": text}})
    assert ["serve = true" in each for each in consul_warnings(job, [make_node()])] == [True] * warns
    assert not consul_warnings(job, [make_node(attributes={NAMESPACES_ATTRIBUTE: "default"})])


def test_a_job_in_a_namespace_that_is_not_shown_is_told_the_setting():
    job = replace(make_job(group={"services": (Service(name="db", provider="consul"),)}), namespace="team")
    [warning] = consul_warnings(job, [make_node(attributes={NAMESPACES_ATTRIBUTE: "default"})])
    assert "namespaces" in warning
    assert not consul_warnings(job, [make_node(attributes={NAMESPACES_ATTRIBUTE: "default,team"})])
