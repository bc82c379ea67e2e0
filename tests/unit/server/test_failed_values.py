"""An equal value restarts nothing, and a failed change takes back only itself."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict
from daemon.model.releases.enclosure import Enclosure, TaskValues
from tests.unit.server.admission.test_env_steps import cluster, project
from tests.unit.server.test_env_overrides import change, roll_out

__all__ = ["cluster"]


def with_url(variables, *, host="db", **changes):
    """A project with `URL: ${PASSWORD}@HOST`, from a machine that has these variables."""
    job = project({}, **changes).with_tasks(
        lambda _, task: replace(task, encrypted_env=("URL",), recipes={"URL": f"${{PASSWORD}}@{host}"})
    )
    given = TaskValues(group="g", task="t", values={}, variables=variables)
    return replace(job, enclosure=Enclosure(tasks=(given,), env_file_tasks=("other",), unset=()))


def of_older_command(url):
    job = project({"URL": url})
    return replace(job, enclosure=replace(job.enclosure, env_file_tasks=("other",)))


async def fail(cluster):
    alloc = await cluster.newest()
    await cluster.kit.call(api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=alloc.deployment_id))


@pytest.mark.parametrize("is_plain", [False, True])
async def test_equal_values_in_another_form_restart_nothing(cluster, kit, is_plain):
    older = project({}, env={"URL": "old@db"}, is_plain=True) if is_plain else of_older_command("old@db")
    alloc = await cluster.release(older)
    assert (await cluster.release(with_url({"PASSWORD": "old"}))).id == alloc.id
    await roll_out(cluster, PASSWORD="old")
    assert (await kit.run(with_url({"PASSWORD": ""}))).version == 3
    assert (await cluster.newest()).id == alloc.id
    await change(kit, PASSWORD="new")
    assert (await cluster.newest()).id != alloc.id and await cluster.values() == {"URL": "new@db"}


async def test_setting_what_the_file_says_restarts_nothing(cluster, kit):
    alloc = await cluster.release(project({"A": "1"}, env={"B": "2"}))
    assert (await change(kit, A="1", B="2")).groups == ()
    assert (await cluster.newest()).id == alloc.id


async def test_a_clone_cannot_empty_the_inside_of_an_older_value(cluster, kit):
    await cluster.release(of_older_command("old@db"))
    with pytest.raises(Conflict, match="value of PASSWORD") as refusal:
        await kit.run(with_url({}))
    assert refusal.value.details["names"] == ["PASSWORD"]
    await kit.call(api.JOB_REGISTER, api.JobRegisterRequest(job=with_url({}), unset=("PASSWORD",)))
    assert await cluster.values() == {"URL": "@db"}


async def test_an_older_command_works_until_it_would_undo_env_set(cluster, kit):
    await cluster.release(with_url({"PASSWORD": "old"}))
    await cluster.release(of_older_command("old@db"))
    await cluster.release(with_url({"PASSWORD": "old"}))
    await roll_out(cluster, PASSWORD="new")
    with pytest.raises(Conflict, match="upgrade the command"):
        await kit.run(of_older_command("old@db"))


@pytest.mark.parametrize("is_older", [False, True])
async def test_a_revert_returns_to_the_text_around_the_current_variable(cluster, is_older):
    await cluster.release(of_older_command("old@db") if is_older else with_url({"PASSWORD": "old"}))
    await cluster.release(with_url({"PASSWORD": "new"}, host="db" if is_older else "db2", env={"CODE": "2"}))
    await cluster.revert(0)
    assert await cluster.values() == {"URL": "new@db"}


async def test_a_rollback_keeps_a_value_that_was_set_during_the_bad_release(cluster, kit):
    await cluster.release(with_url({"PASSWORD": "old"}))
    await cluster.release(with_url({}, env={"CODE": "bad"}), healthy=False)
    await change(kit, PASSWORD="new")
    await fail(cluster)
    await cluster.revert(0)
    assert await cluster.values() == {"URL": "new@db"}


async def test_of_two_values_in_one_rollout_only_the_later_is_undone(cluster, kit):
    await cluster.release(project({}))
    await change(kit, GOOD="1")
    await cluster.newest()
    await change(kit, BAD="1")
    await fail(cluster)
    assert await cluster.values() == {"GOOD": "1"}
    assert cluster.state.releases("default", "web").records[0].values == ("BAD",)
    await fail(cluster)
    assert await cluster.values() == {}


@pytest.mark.parametrize("auto_revert", [False, True])
async def test_a_value_and_a_release_in_one_rollout_are_undone_in_turn(cluster, kit, auto_revert):
    async def now():
        return (await cluster.job()).tasks[0].env["CODE"], (await cluster.values())["URL"]

    await cluster.release(with_url({"PASSWORD": "old"}, env={"CODE": "1"}, auto_revert=auto_revert))
    await kit.run(with_url({}, env={"CODE": "2"}, auto_revert=auto_revert))
    await kit.report(cluster.node, await cluster.newest(), ClientStatus.RUNNING)
    await change(kit, PASSWORD="new")
    expected = [("2", "old@db"), *([("1", "new@db"), ("1", "old@db")] if auto_revert else [])]
    for step in (*expected, expected[-1]):
        await fail(cluster)
        assert await now() == step
