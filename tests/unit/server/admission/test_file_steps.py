"""The secrets and sent files of a Compose project: which version has which, and who sees them."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import encode
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.levels import ATTRIBUTE
from daemon.model.releases.enclosure import SentFile
from daemon.model.template import Template
from tests.unit.server.admission.test_env_steps import CURRENT, Cluster, cluster, project

__all__ = ["cluster"]

SENT, SECRET = "local/0-config", "secrets/2-secret"
OF_0_6 = '{{ with nomadVar "nomad/jobs/web/g" }}{{ index . "key" | print }}{{ end }}'


def with_templates(job, *templates):
    return job.with_tasks(lambda group, task: replace(task, templates=templates))


def sending(config=b"config-1", key=b"key-1", **changes):
    """`key`: None on a machine that lacks it."""
    job = with_templates(
        project({}, **changes),
        Template(destination=SENT, encrypted=True),
        Template(destination=SECRET, encrypted=True, secret="key"),
    )
    sent = (SentFile(group="g", task="t", destination=SENT, content=config),)
    return replace(
        job, enclosure=replace(job.enclosure, sent=sent, secrets={} if key is None else {"key": key})
    )


async def release_as_0_6(cluster):
    await cluster.kit.call(
        api.VARIABLE_PUT, api.VARIABLE_PUT.request(path="nomad/jobs/web/g", items={"key": "key-1"})
    )
    templates = (
        Template(destination=SENT, data="config-1"),
        Template(destination=SECRET, data=OF_0_6, rolling=True),
    )
    return await cluster.release(with_templates(project({}), *templates))


async def files(cluster, alloc=None):
    """What the node of the allocation gets: the sent file and the secret, each None unless it is encrypted."""
    alloc, node = alloc or await cluster.newest(), cluster.node
    query = api.TaskQuery(node_id=node.id, secret_id=node.secret_id, alloc_id=alloc.id, task="t")
    contents = (await cluster.kit.call(api.NODE_ENCRYPTED_ENV, query)).files
    task = cluster.state.job_version("default", "web", alloc.job_version).task("g", "t")
    return tuple(contents.get(template.value_id) for template in task.templates)


async def plan(kit, job):
    return (await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=job, only_diff=True))).diff


async def test_only_the_node_gets_the_contents_and_a_plan_says_that_they_change(cluster, kit):
    await cluster.release(sending(b"\xff\0{{ config-1", b""))
    assert await files(cluster) == (b"\xff\0{{ config-1", b"")
    assert await plan(kit, sending(b"\xff\0{{ config-1", b"")) is None
    diff = await plan(kit, sending(b"config-2", b"key-2"))
    [task] = diff.task_groups[0].tasks
    assert ([field.name for field in task.fields], task.objects) == ([f"File[{SENT}]", "Secret[key]"], ())
    await cluster.release(sending(b"config-2", b"key-2"))
    shown = encode(diff) + encode(await kit.call(api.JOB_VERSIONS, api.IdQuery(id="web")))
    assert b"config-" not in shown and b"key-2" not in shown


async def test_a_wrong_secret_reaches_only_its_release_and_goes_with_it(cluster):
    old = await cluster.release(sending(auto_revert=True))
    await cluster.kit.run(sending(key=b"oops", auto_revert=True))
    assert await files(cluster, old) == (b"config-1", b"key-1")
    await cluster.release(sending(key=b"oops", auto_revert=True), healthy=False)
    assert await files(cluster) == (b"config-1", b"key-1")


async def test_a_rollback_keeps_the_secret_and_brings_back_the_sent_file(cluster):
    await cluster.release(sending())
    await cluster.release(sending(b"config-2", b"key-2"))
    await cluster.revert(0)
    assert await files(cluster) == (b"config-1", b"key-2")
    await cluster.release(sending(b"config-1", b"key-3"))
    record = cluster.state.releases("default", "web").records[0]
    assert (record.cause, record.values) == ("values", ("key",))


async def test_a_machine_without_the_secret_deploys_with_that_of_the_cluster(cluster, kit):
    with pytest.raises(InvalidInput, match='the secret "key" has no value'):
        await kit.run(sending(key=None))
    await cluster.release(sending())
    await cluster.release(sending(b"config-2", None))
    assert await files(cluster) == (b"config-2", b"key-1")
    await kit.purge("web")
    assert cluster.stored_count() == 1
    await cluster.release(sending(key=None))
    assert await files(cluster) == (b"config-1", b"key-1")


@pytest.mark.parametrize("key", [b"", b"\n", "removed"])
async def test_a_secret_is_emptied_or_removed_only_if_it_is_named(cluster, kit, key):
    await cluster.release(sending())
    job = project({}) if key == "removed" else sending(key=key)
    with pytest.raises(Conflict, match="-unset key"):
        await kit.run(job)
    await kit.run(replace(job, enclosure=replace(job.enclosure, unset=("key",))))
    await kit.run(job)


async def test_the_secret_of_a_project_of_0_6_is_not_emptied_either(cluster, kit):
    await release_as_0_6(cluster)
    with pytest.raises(Conflict, match="-unset key"):
        await kit.run(sending(key=b""))


@pytest.mark.parametrize("changes", [{"config": b"x" * 600_000}, {"key": b"x" * 600_000}], ids=list)
async def test_too_much_is_refused(cluster, kit, changes):
    with pytest.raises(InvalidInput, match="512 KB"):
        await kit.run(sending(**changes))


@pytest.mark.parametrize(
    ("config", "key", "is_replaced"),
    [
        (b"config-1", b"key-1", False),
        (b"config-1", None, False),
        (b"other", b"key-1", True),
        (b"config-1", b"2", True),
    ],
)
async def test_a_project_of_0_6_is_encrypted_in_place_unless_a_content_differs(
    cluster, kit, config, key, is_replaced
):
    old = await release_as_0_6(cluster)
    assert b"config-1" not in encode(await plan(kit, sending(config, key)))
    new = await cluster.release(sending(config, key))
    assert (new.id != old.id) == is_replaced and await files(cluster) == (config, key)
    await cluster.revert(0)
    assert await files(cluster) == (None, key)


async def test_a_node_of_0_6_keeps_the_files_that_it_has_and_gets_no_others(kit):
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 6)
    cluster = Cluster(kit, await kit.node(attributes=CURRENT | {ATTRIBUTE: "6"}))
    await release_as_0_6(cluster)
    assert await plan(kit, sending()) is None
    with pytest.raises(Conflict, match="upgrade n1 first"):
        await kit.run(sending(key=b"key-2"))
    result = await kit.run_and_settle(sending(job_id="new"))
    assert result.failed_tg_allocs and not kit.live("new")
