"""What the servers tell a node for its templates: what it may know, and only when it is news."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.templates import NODE_SOURCES, SourceKind, SourcesRequest, Want
from daemon.config.settings import ServerSettings
from daemon.model.enums import ClientStatus
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.networking.service import Service, ServiceInstance
from daemon.model.security.credentials import Secret
from daemon.model.template import Template
from daemon.server.config import ServerConfig
from tests.support.serverkit import Kit, make_job, make_node


@pytest.fixture
async def kit():
    kit = await Kit(ServerConfig(data_dir=None)).start()
    yield kit
    await kit.close()


async def runs(kit, **facts):
    """A node with an allocation of the job `web`."""
    node = await kit.node(attributes={**make_node().attributes, ATTRIBUTE: str(LEVEL)})
    await kit.run_and_settle(make_job("web", **facts))
    return node, kit.allocs("web")[0]


async def put(kit, path, jobs=(), namespace="", **items):
    request = api.VariablePutRequest(path=path, items=items or {"k": path}, jobs=jobs, namespace=namespace)
    await kit.call(api.VARIABLE_PUT, request)


def asks(node, alloc, *names, kind=SourceKind.VARIABLE, wait_s=0, known=-1, **facts):
    wants = tuple(
        Want(kind=kind, name=name, alloc_id=alloc.id, task="t", known_index=known, **facts) for name in names
    )
    return SourcesRequest(
        node_id=node.id, secret_id=node.secret_id, wants=wants, max_query_time_ns=int(wait_s * 1e9)
    )


async def paths(kit, request):
    found = (await kit.call(NODE_SOURCES, request)).found
    return [each.variables[0].path if each.variables else each.is_refused for each in found]


async def test_a_task_reads_the_variables_that_name_its_job(kit):
    node, alloc = await runs(kit)
    own = ["nomad/jobs", "nomad/jobs/web", "nomad/jobs/web/g", "nomad/jobs/web/g/t"]
    foreign = ["nomad/jobs/api", "nomad/jobs/web/other", "nomad/jobs/web/g/other", "app/db"]
    for path in (*own, *foreign):
        await put(kit, path)
    assert await paths(kit, asks(node, alloc, *own)) == own
    assert await paths(kit, asks(node, alloc, *foreign)) == [True] * 4, "they exist, and are refused"
    assert await paths(kit, asks(node, alloc, "nosuch")) == [False]
    await put(kit, "app/db", jobs=("web",))
    assert await paths(kit, asks(node, alloc, "app/db")) == ["app/db"]
    listed = (await kit.call(NODE_SOURCES, asks(node, alloc, "", kind=SourceKind.VARIABLES))).found[0]
    assert [each.path for each in listed.variables] == ["app/db", *own]


async def test_a_node_reads_only_for_allocations_that_it_runs(kit):
    node, alloc = await runs(kit)
    other = await kit.node("n2")
    await put(kit, "nomad/jobs/web")
    assert await paths(kit, asks(other, alloc, "nomad/jobs/web")) == [True]
    with pytest.raises(PermissionDenied):
        await kit.call(NODE_SOURCES, replace(asks(node, alloc, "nomad/jobs/web"), secret_id="guess"))
    await kit.report(node, alloc, ClientStatus.COMPLETE)
    assert await paths(kit, asks(node, alloc, "nomad/jobs/web")) == [True]


async def test_a_query_waits_for_news_of_what_it_asks_for(kit):
    node, alloc = await runs(kit)
    await put(kit, "nomad/jobs/web", k="1")
    await put(kit, "nomad/jobs", k="1")
    known = kit.server.context.state.index
    waiting = asyncio.ensure_future(
        kit.call(NODE_SOURCES, asks(node, alloc, "nomad/jobs", "nomad/jobs/web", wait_s=20, known=known))
    )
    await put(kit, "other")
    await asyncio.sleep(0)
    assert not waiting.done()
    await put(kit, "nomad/jobs/web", k="2")
    (found,) = (await waiting).found
    assert found.at == 1 and found.variables[0].items == {"k": "2"}
    quiet = asks(node, alloc, "nomad/jobs", wait_s=0.01, known=kit.server.context.state.index)
    assert (await kit.call(NODE_SOURCES, quiet)).found == ()


async def test_services_come_with_their_instances_and_tags(kit):
    node, alloc = await runs(kit, group={"services": (Service(name="db"),)})
    row = ServiceInstance(id="one", service_name="db", address="10.0.0.1", port=5432, tags=("main",))
    update = api.NodeUpdateAllocRequest(
        node_id=node.id,
        secret_id=node.secret_id,
        updates=(replace(alloc, client_status=ClientStatus.RUNNING),),
        services={alloc.id: (row,)},
    )
    await kit.call(api.NODE_UPDATE_ALLOC, update)
    (found,) = (await kit.call(NODE_SOURCES, asks(node, alloc, "db", kind=SourceKind.SERVICE))).found
    assert [(each.address, each.port) for each in found.instances] == [("10.0.0.1", 5432)]
    (found,) = (await kit.call(NODE_SOURCES, asks(node, alloc, "", kind=SourceKind.SERVICES))).found
    assert found.tags == {"db": ("main",)}


async def test_an_allocation_that_is_told_to_stop_reads_until_its_tasks_have_ended(kit):
    """Its poststop tasks have templates, too."""
    node, alloc = await runs(kit)
    await put(kit, "nomad/jobs/web")
    await kit.report(node, alloc, ClientStatus.RUNNING)
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    await kit.until("the stop", lambda: kit.server.context.state.alloc(alloc.id).server_terminal)
    assert await paths(kit, asks(node, alloc, "nomad/jobs/web")) == ["nomad/jobs/web"]


READS = """
{{ with nomadVar "app/db" }}{{ end }} {{ "app/keys/one" | key }} {{ with secret "kv/data/mail" }}{{ end }}
{{ keyOrDefault "absent/item" "" }} {{ if nomadVarExists "hidden" }}{{ end }} {{ nomadVar "shared@default" }}
{{ nomadVar "nomad/jobs/web" }} {{ nomadVar (env "PATH_OF_IT") }}
"""


async def test_plan_and_run_name_the_variables_that_a_job_may_not_read(kit):
    await put(kit, "app/db", jobs=("api",))
    await put(kit, "hidden")
    await put(kit, "shared", jobs=("web",))
    blocks = {
        "templates": (Template(data=READS, destination="secrets/a"),),
        "secrets": (Secret(name="s", provider="nomad", path="/app/token"),),
    }
    job = make_job("web", task=blocks)
    planned = (await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=job))).warnings
    assert planned == (await kit.run(job)).warnings
    assert sorted(each.partition("To allow it: ")[2] for each in planned) == [
        "encamp var get app/db | encamp var put -job api -job web -",
        "encamp var get hidden | encamp var put -job web -",
        "encamp var put -job web app/keys KEY=VALUE",
        "encamp var put -job web app/token KEY=VALUE",
        "encamp var put -job web kv/mail KEY=VALUE",
    ]
    assert sum("will wait" in each for each in planned) == 4


async def test_a_setting_lets_jobs_read_all_variables_of_their_namespace_with_a_warning():
    kit = await Kit(ServerConfig(data_dir=None, server=ServerSettings(jobs_read_all_variables=True))).start()
    try:
        node, alloc = await runs(kit)
        await put(kit, "app/db")
        assert await paths(kit, asks(node, alloc, "app/db")) == ["app/db"]
        assert await paths(kit, asks(await kit.node("n2"), alloc, "app/db")) == [True]
        job = make_job("web", task={"secrets": (Secret(name="s", provider="nomad", path="app/db"),)})
        (warning,) = (await kit.run(job)).warnings
        assert "works only with -dev or `jobs_read_all_variables`" in warning
    finally:
        await kit.close()


async def test_a_job_whose_name_cannot_be_a_path_is_told_the_other_way(kit):
    with pytest.raises(InvalidInput, match=r"var put -job wiki:example PATH"):
        await put(kit, "nomad/jobs/wiki:example/g")
