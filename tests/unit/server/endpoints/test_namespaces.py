"""Namespaces and node pools on a server: who sees them, what they refuse, and when they can be deleted."""

import asyncio
from uuid import UUID

import pytest

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.api.templates import NODE_SOURCES, SourceKind, SourcesRequest, Want
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.job import VolumeRequest
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.monitoring.alert import Silence
from daemon.model.policies import ParameterizedConfig, PeriodicConfig
from daemon.model.scopes import Capabilities, Namespace, NodePool, PoolLimits, PoolSchedulerConfig
from daemon.model.security.acl import Workload
from daemon.model.security.credentials import Secret, SecretConfig
from daemon.model.storage.volume import MKDIR, DynamicVolume
from daemon.server.controllers.volumes.placement import plugin_attribute
from daemon.state.commands import JobRegister
from daemon.state.commands.alerts import SilencePut
from tests.support.aclkit import WITH_ACLS, ask, put_policy, token_for
from tests.support.serverkit import Kit, make_job

ATTRIBUTES = {ATTRIBUTE: str(LEVEL), plugin_attribute(MKDIR): "1"}


@pytest.fixture
async def kit():
    kit = await Kit(WITH_ACLS).start()
    yield kit
    await kit.close()


async def do(kit, operation, **fields):
    return await kit.call(operation, operation.request(**fields))


async def namespace(kit, name="web", **fields):
    return await do(kit, api.NAMESPACE_PUT, spec=Namespace(name=name, **fields))


async def pool(kit, name, **fields):
    await do(kit, api.NODE_POOL_PUT, pool=NodePool(name=name, **fields))


async def volume(kit, number=1, **fields):
    wanted = DynamicVolume(
        **{
            "id": str(UUID(int=number)),
            "node_id": "",
            "name": "data",
            "plugin_id": MKDIR,
            "revision": 1,
            **fields,
        }
    )
    await do(kit, api.VOLUME_PUT, volume=wanted, is_new=True, namespace="web")


async def test_a_token_learns_only_of_its_own_namespaces_and_pools(kit):
    for name in ("web", "hidden"):
        await namespace(kit, name)
        await pool(kit, f"{name}-pool")
        await kit.run(make_job(f"{name}-job", namespace=name, node_pool="web-pool"))
    rules = 'namespace "web*" { policy = "write" }\nnode_pool "web-*" { policy = "write" }'
    token = await token_for(kit, "team", rules)

    assert [each.name for each in (await ask(kit, api.NAMESPACE_LIST, token, per_page=1)).namespaces] == [
        "web"
    ]
    assert [each.name for each in (await ask(kit, api.NODE_POOL_LIST, token)).node_pools] == ["web-pool"]
    jobs = (await ask(kit, api.NODE_POOL_JOBS, token, name="web-pool", namespace="*")).jobs
    assert [each.id for each in jobs] == ["web-job"]
    for operation, fields in (
        (api.NAMESPACE_GET, {"name": "hidden"}),
        (api.NAMESPACE_GET, {"name": "missing"}),
        (api.NAMESPACE_PUT, {"spec": Namespace(name="web")}),
        (api.NODE_POOL_PUT, {"pool": NodePool(name="hidden-pool")}),
        (api.NODE_POOL_JOBS, {"name": "web-pool", "namespace": "hidden"}),
        (api.NODE_POOL_NODES, {"name": "web-pool"}),
    ):
        with pytest.raises(PermissionDenied):
            await ask(kit, operation, token, **fields)
    for job, known in (
        (make_job(namespace="webb"), "web"),
        (make_job(namespace="web", node_pool="x"), "web-pool"),
    ):
        with pytest.raises(InvalidInput, match=f"there are: {known}$"):
            await ask(kit, api.JOB_REGISTER, token, job=job)
    with pytest.raises(Conflict, match="jobs ask for it") as refusal:
        await ask(kit, api.NODE_POOL_DELETE, token, name="web-pool")
    assert "hidden" not in str(refusal.value)


async def test_requests_are_validated_like_files(kit):
    with pytest.raises(InvalidInput, match='invalid name "\\*"'):
        await namespace(kit, "*")
    with pytest.raises(InvalidInput, match="built in"):
        await pool(kit, "default")
    for operation in (api.NAMESPACE_DELETE, api.NODE_POOL_DELETE):
        with pytest.raises(NotFound):
            await do(kit, operation, name="missing")


async def test_a_job_without_a_pool_gets_that_of_its_namespace(kit):
    await pool(kit, "gpu")
    await namespace(kit, node_pool_configuration=PoolLimits(default="gpu", allowed=()))
    await kit.run(make_job(namespace="web", node_pool=""))
    assert kit.server.context.state.job("web", "web").node_pool == "gpu"
    for other in ("default", "all", "missing"):
        with pytest.raises(InvalidInput, match=f"may not use the node pool '{other}'.*it allows gpu$"):
            await kit.run(make_job(namespace="web", node_pool=other))


async def test_a_new_limit_stops_nothing_and_refuses_more_work(kit):
    for count in (1, 2):
        await kit.run(make_job(count=count, type="batch"))
    await kit.run(make_job("asked", type="batch", parameterized_job=ParameterizedConfig()))
    await kit.run(make_job("nightly", type="batch", periodic=PeriodicConfig(specs=("@daily",))))
    limited = await namespace(
        kit, "default", capabilities=Capabilities(disabled_task_drivers=("mock_driver",))
    )
    assert [each.split("'")[1] for each in limited.warnings] == ["asked", "nightly", "web"]
    for operation, fields in (
        (api.JOB_REGISTER, {"job": make_job("new")}),
        (api.JOB_PLAN, {"job": make_job("new")}),
        (api.JOB_REVERT, {"job_id": "web", "job_version": 0}),
        (api.JOB_SCALE, {"job_id": "web", "count": 3}),
        (api.JOB_DISPATCH, {"job_id": "asked"}),
        (api.PERIODIC_FORCE, {"job_id": "nightly"}),
    ):
        with pytest.raises(InvalidInput, match="does not allow the driver"):
            await do(kit, operation, **fields)
    assert "does not allow" in (await do(kit, api.JOB_VALIDATE, job=make_job("new"))).validation_errors[0]
    await do(kit, api.JOB_SCALE, job_id="web", count=1)
    await do(kit, api.JOB_DEREGISTER, id="web")


async def test_volumes_keep_to_the_limits_of_their_namespace(kit):
    own, other = (
        await kit.node(attributes=ATTRIBUTES),
        await kit.node("n2", attributes=ATTRIBUTES, node_pool="gpu"),
    )
    await namespace(kit)
    registered = {"plugin_id": "", "host_path": "/srv/data", "node_id": own.id}
    await volume(kit, **registered)
    await namespace(kit, restricted=True, node_pool_configuration=PoolLimits(allowed=()))
    for fields, said in (
        (registered, "restricted"),
        ({"node_id": other.id}, "'gpu'"),
        ({"node_pool": "all"}, "'all'"),
    ):
        with pytest.raises(InvalidInput, match=said):
            await volume(kit, 2, name="second", **fields)
    await volume(kit, 2, name="second")
    await kit.run(
        make_job(namespace="web", group={"volumes": {"v": VolumeRequest(name="v", source="second")}})
    )
    with pytest.raises(InvalidInput, match='volume "data": a restricted namespace'):
        await kit.run(
            make_job(namespace="web", group={"volumes": {"v": VolumeRequest(name="v", source="data")}})
        )


async def test_a_namespace_is_deleted_only_when_it_is_empty(kit):
    await kit.node(attributes=ATTRIBUTES)
    await namespace(kit)
    await kit.run_and_settle(make_job(namespace="web"))
    await do(kit, api.VARIABLE_PUT, namespace="web", path="db", items={"k": "v"})
    await volume(kit)
    for what, operation, fields in (
        ("non-terminal jobs", api.JOB_DEREGISTER, {"id": "web", "purge": True}),
        ("variables", api.VARIABLE_DELETE, {"path": "db"}),
        ("volumes", api.VOLUME_DELETE, {"id": "data", "force": True}),
    ):
        with pytest.raises(Conflict, match=f"it has {what}"):
            await do(kit, api.NAMESPACE_DELETE, name="web")
        await do(kit, operation, namespace="web", **fields)
        await kit.end_stopped()
        await kit.until("the purge", lambda: not kit.server.context.state.job("web", "web"))
    await do(kit, api.NAMESPACE_DELETE, name="web")
    for operation in (api.SERVICE_LIST, api.VARIABLE_LIST):
        with pytest.raises(NotFound, match="no namespace 'web'"):
            await do(kit, operation, namespace="web")


async def test_the_services_of_an_unknown_namespace_are_an_empty_list_over_http():
    kit = await Kit().start()
    assert (await ask(kit, api.SERVICE_LIST, caller=Caller(Role.HTTP), namespace="missing")).services == ()
    await kit.close()


@pytest.mark.parametrize("deletion", [api.NAMESPACE_DELETE, api.NODE_POOL_DELETE])
async def test_a_job_that_races_with_a_deletion_is_not_stored(kit, deletion):
    await namespace(kit)
    await pool(kit, "web")
    job = make_job(namespace="web", node_pool="web")
    _, late = await asyncio.gather(do(kit, deletion, name="web"), kit.run(job), return_exceptions=True)
    assert isinstance(late, InvalidInput)
    with pytest.raises(InvalidInput, match="just deleted"):
        await kit.server.propose(JobRegister(time_ns=kit.server.context.clock.now_ns(), job=job))
    assert kit.server.context.state.job("web", "web") is None


@pytest.mark.parametrize(("algorithm", "nodes"), [("binpack", 1), ("spread", 2)])
async def test_a_pool_has_its_own_algorithm(kit, algorithm, nodes):
    await pool(kit, "gpu", scheduler_configuration=PoolSchedulerConfig(scheduler_algorithm=algorithm))
    for name in ("n1", "n2"):
        await kit.node(name, node_pool="gpu")
    for id_ in ("a", "b"):
        await kit.run_and_settle(make_job(id_, node_pool="gpu"))
    assert len({kit.allocs(id_)[0].node_id for id_ in ("a", "b")}) == nodes


async def test_a_secret_of_another_namespace_needs_a_policy(kit):
    node = await kit.node(attributes=ATTRIBUTES)
    await namespace(kit, "shared")
    # sharing it with a job of this id concerns only its own namespace
    await do(kit, api.VARIABLE_PUT, namespace="shared", path="db", items={"k": "v"}, jobs=("web",))
    job = make_job(task={"secrets": (Secret(name="s", path="db", config=SecretConfig(namespace="shared")),)})
    (warning,) = (answer := await kit.run(job)).warnings
    assert 'of namespace "shared"' in warning and "acl policy apply" in warning
    await kit.settled(answer.eval_id)
    want = Want(
        kind=SourceKind.VARIABLE, name="db", namespace="shared", alloc_id=kit.allocs("web")[0].id, task="t"
    )
    request = SourcesRequest(node_id=node.id, secret_id=node.secret_id, wants=(want,))
    (found,) = (await kit.call(NODE_SOURCES, request)).found
    assert not found.variables and not found.is_refused, "as if it did not exist"

    rules = 'namespace "shared" {\nvariables {\npath "db" { capabilities = ["read"] }\n}\n}'
    await put_policy(kit, "db", rules, job_acl=Workload(namespace="default", job_id="web"))
    assert (await kit.call(NODE_SOURCES, request)).found[0].variables[0].items == {"k": "v"}
    assert (await kit.run(job)).warnings == ()


async def test_an_explanation_names_no_forbidden_pool_and_none_of_its_nodes(kit):
    await kit.node("hidden-node", node_pool="hidden-pool")
    await kit.node("other", node_pool="open")
    await kit.node("another", node_pool="hidden-pool")
    await namespace(kit, node_pool_configuration=PoolLimits(denied=("hidden-*",)))
    planned = await do(kit, api.JOB_PLAN, job=make_job(namespace="web"), namespace="web")
    assert 'change node_pool from "default" to "open"' in str(planned.explanations)
    assert "hidden" not in str(planned)


async def test_policies_are_detached_from_the_jobs_of_a_deleted_namespace(kit):
    for name in ("web", "other"):
        await namespace(kit, name)
        await put_policy(
            kit, name, 'node { policy = "read" }', job_acl=Workload(namespace=name, job_id="app")
        )
    await do(kit, api.NAMESPACE_DELETE, name="web")
    policies = kit.server.context.state.acl.policies
    assert policies.get("web").job_acl is None
    assert policies.get("other").job_acl is not None


async def test_the_silences_of_a_deleted_namespace_end(kit):
    await namespace(kit)
    clock = kit.server.context.clock
    ended = [("*", "web"), ("*/web", ""), ("job/web/app", ""), ("cluster/backup/web", "")]
    kept = [("*", ""), ("*/web", "default"), ("job/web*", ""), ("job/default/web", ""), ("node/web", "")]
    for pattern, name in ended + kept:
        silence = Silence(pattern=pattern, namespace=name, until_ns=clock.wall_ns() + 10**12)
        await kit.server.propose(SilencePut(time_ns=clock.now_ns(), silence=silence))
    await do(kit, api.NAMESPACE_DELETE, name="web")
    listed = await do(kit, api.ALERT_LIST, namespace="*")
    assert {(each.pattern, each.namespace) for each in listed.silences} == set(kept)
