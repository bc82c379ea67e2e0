"""Encrypted environment values: which version has which, who gets them, and when they go."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import encode
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, InvalidInput, PermissionDenied
from daemon.model.job import COMPOSE_META
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.policies import UpdateStrategy
from daemon.model.releases.enclosure import Enclosure, TaskValues
from daemon.model.releases.encrypted_env import VALUE_BYTES_MAX
from daemon.nomad_json.job_input import read_job
from daemon.nomad_json.write import to_nomad
from daemon.state.commands import JobRegister
from daemon.state.job_versions import VERSIONS_KEPT
from tests.support.aclkit import ask, token_for
from tests.support.serverkit import make_job

CURRENT = {"kernel.name": "linux", ATTRIBUTE: str(LEVEL)}


def project(values, *, job_id="web", env=None, is_plain=False, auto_revert=False, unset=None, **changes):
    job = make_job(
        job_id,
        task={"encrypted_env": tuple(values), "env": env or {}},
        group={"update": UpdateStrategy(min_healthy_time_ns=0, auto_revert=auto_revert)},
        meta={COMPOSE_META: "2" if is_plain else "3"},
        **changes,
    )
    tasks = (TaskValues(group="g", task="t", values=values),) if values else ()
    return replace(job, enclosure=Enclosure(tasks=tasks, unset=unset))


class Cluster:
    """A server with one node, which reports what the test says."""

    def __init__(self, kit, node):
        self.kit, self.node, self.state = kit, node, kit.server.context.state

    async def job(self, job_id="web"):
        return (await self.kit.call(api.JOB_GET, api.IdQuery(id=job_id))).job

    async def newest(self):
        """The allocation of the current version."""

        def placed():
            version = self.state.job("default", "web").version
            return next((alloc for alloc in self.kit.live("web") if alloc.job_version == version), None)

        alloc = await self.kit.until("the allocation", placed)
        await self.kit.end_stopped()
        return alloc

    async def release(self, job, *, healthy=True):
        await self.kit.run(job)
        alloc = await self.newest()
        await self.kit.report(self.node, alloc, ClientStatus.RUNNING, healthy=healthy)
        if not healthy:
            await self.kit.call(
                api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=alloc.deployment_id)
            )
        await self.kit.until(
            "the deployment's end", lambda: not self.state.deployment(alloc.deployment_id).active
        )
        return alloc

    async def revert(self, version):
        await self.kit.call(api.JOB_REVERT, api.JobRevertRequest(job_id="web", job_version=version))

    async def values(self, alloc=None, node=None):
        """What a node gets for the allocation, by default for the newest."""
        alloc, node = alloc or await self.newest(), node or self.node
        query = api.TaskQuery(node_id=node.id, secret_id=node.secret_id, alloc_id=alloc.id, task="t")
        return (await self.kit.call(api.NODE_ENCRYPTED_ENV, query)).values

    def stored_count(self):
        return len(self.state.table("encrypted_values"))


@pytest.fixture
async def cluster(kit):
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level == LEVEL)
    return Cluster(kit, await kit.node(attributes=CURRENT))


async def changed_fields(kit, job):
    diff = (await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=job, only_diff=True))).diff
    return diff and [(field.type, field.name) for field in diff.task_groups[0].tasks[0].fields]


async def test_only_the_node_of_an_allocation_gets_its_values_and_exactly(cluster, kit):
    values = {"A": "two\nlines 'and' \"$quotes\" ${x} ü", "EMPTY": ""}
    alloc = await cluster.release(project(values))
    assert await cluster.values() == values
    assert b"lines" not in encode(await kit.call(api.JOB_VERSIONS, api.IdQuery(id="web")))
    with pytest.raises(PermissionDenied):
        await cluster.values(alloc, await kit.node("n2"))


async def test_a_plan_names_what_has_changed_and_equal_values_make_no_version(cluster, kit):
    await cluster.release(project({"A": "1", "B": "1", "C": "1"}))
    assert await changed_fields(kit, project({"C": "1", "B": "1", "A": "1"})) is None
    assert (await kit.run(project({"A": "1", "B": "1", "C": "1"}))).version == 0
    assert await changed_fields(kit, project({"A": "1", "B": "2", "D": "1"}, unset=("C",))) == [
        ("Edited", "EncryptedEnv[B]"),
        ("Deleted", "EncryptedEnv[C]"),
        ("Added", "EncryptedEnv[D]"),
    ]
    assert cluster.stored_count() == 3


async def test_whoever_may_only_plan_cannot_test_a_guess(guarded):
    await guarded.run(project({"A": "hunter2"}))
    token = await token_for(guarded, "plan", 'namespace "default" { capabilities = ["plan-job"] }')
    right, wrong = [
        await ask(guarded, api.JOB_PLAN, token, job=project({"A": guess}), only_diff=True)
        for guess in ("hunter2", "wrong")
    ]
    assert right == wrong
    assert "count as unchanged" in right.warnings[0]


async def test_the_right_to_submit_suffices(guarded):
    token = await token_for(guarded, "ci", 'namespace "default" { capabilities = ["register-job"] }')
    for version, value in enumerate(("first", "second")):
        assert (await ask(guarded, api.JOB_REGISTER, token, job=project({"A": value}))).version == version


async def test_a_failed_release_restores_the_previous_values(cluster):
    await cluster.release(project({"A": "good"}, auto_revert=True))
    await cluster.release(project({"A": "bad"}, auto_revert=True), healthy=False)
    assert (await cluster.job()).reverts_to == 0
    assert await cluster.values() == {"A": "good"}


async def test_an_old_instance_keeps_its_own_values_during_a_release(cluster, kit):
    old = await cluster.release(project({"A": "old"}))
    await kit.run_and_settle(project({"A": "new"}))
    assert await cluster.values(old) == {"A": "old"}
    assert await cluster.values() == {"A": "new"}


async def test_a_revert_by_a_person_keeps_the_current_values(cluster):
    await cluster.release(
        project({"ROTATED": "old", "REMOVED": "old"}, env={"CODE": "1", "MOVED": "literal"})
    )
    await cluster.release(
        project({"ROTATED": "new", "ADDED": "new", "MOVED": "new"}, env={"CODE": "2"}, unset=("REMOVED",))
    )
    await cluster.revert(0)
    assert await cluster.values() == {"ROTATED": "new", "REMOVED": "old", "ADDED": "new"}
    assert (await cluster.job()).task_groups[0].tasks[0].env == {"CODE": "1", "MOVED": "literal"}


async def test_a_revert_to_or_from_plain_values_brings_back_no_replaced_password(cluster):
    await cluster.release(project({}, env={"PASSWORD": "first"}, is_plain=True))
    await cluster.release(project({"PASSWORD": "second"}))
    await cluster.revert(0)
    assert await cluster.values() == {"PASSWORD": "second"}
    assert (await cluster.job()).task_groups[0].tasks[0].env == {}
    await cluster.release(project({}, env={"PASSWORD": "third", "CODE": "2"}, is_plain=True))
    await cluster.revert(1)
    assert await cluster.values() == {}
    assert (await cluster.job()).task_groups[0].tasks[0].env == {"PASSWORD": "third"}


@pytest.mark.parametrize("is_stopped", [False, True])
async def test_a_revert_after_a_failed_release_takes_the_values_before_that(cluster, kit, is_stopped):
    await cluster.release(project({"A": "first"}, env={"CODE": "1"}))
    await cluster.release(project({"A": "rotated"}, env={"CODE": "2"}))
    await cluster.release(project({"A": "bad"}, env={"CODE": "2"}), healthy=False)
    if is_stopped:
        await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    await cluster.revert(0)
    assert await cluster.values() == {"A": "rotated"}


async def rollback_target(kit):
    return (await kit.call(api.JOB_ROLLBACK_PLAN, api.IdQuery(id="web"))).job.version


async def test_a_rollback_undoes_a_release_that_has_changed_only_values(cluster, kit):
    await cluster.release(project({"A": "first"}, env={"CODE": "1"}))
    for number in range(VERSIONS_KEPT + 2):
        await kit.beat(cluster.node)
        await cluster.release(project({"A": str(number)}, env={"CODE": "2"}))
    await kit.call(api.SYSTEM_GC, api.SYSTEM_GC.request())
    await cluster.revert(await rollback_target(kit))
    assert await cluster.values() == {"A": str(VERSIONS_KEPT)}
    with pytest.raises(Conflict, match="rolled back already.* `encamp job revert web 0`"):
        await rollback_target(kit)


async def test_a_rollback_names_the_values_that_it_keeps(cluster, kit):
    await cluster.release(project({"A": "first", "B": "same"}, env={"CODE": "1"}))
    await cluster.release(project({"A": "rotated", "B": "same"}, env={"CODE": "2"}))
    plan = await kit.call(api.JOB_ROLLBACK_PLAN, api.IdQuery(id="web"))
    assert (plan.job.version, plan.kept_values) == (0, ("A",))


async def test_a_rollback_of_a_failed_change_of_values_keeps_the_code(cluster, kit):
    await cluster.release(project({"A": "good"}, env={"CODE": "1"}))
    await cluster.release(project({"A": "good"}, env={"CODE": "2"}))
    await cluster.release(project({"A": "bad"}, env={"CODE": "2"}), healthy=False)
    assert await rollback_target(kit) == 1


async def test_a_stopped_job_starts_with_the_values_that_it_had(cluster, kit):
    await cluster.release(project({"A": "first"}))
    await cluster.release(project({"A": "last"}), healthy=False)
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    await cluster.revert(1)
    assert await cluster.values() == {"A": "last"}


@pytest.mark.parametrize("knows_own_fields", [False, True])
async def test_scaling_and_a_client_that_sends_the_job_back_keep_the_values(cluster, kit, knows_own_fields):
    await cluster.release(project({"A": "kept"}))
    await kit.call(api.JOB_SCALE, api.JobScaleRequest(job_id="web", count=2))
    data = to_nomad(await cluster.job())
    if not knows_own_fields:
        for key in ("EncryptedEnv", "EncryptedIDs"):
            del data["TaskGroups"][0]["Tasks"][0][key]
    request = api.JobRegisterRequest(
        job=read_job(data, []), is_spelled_out=True, keep_own_fields=not knows_own_fields
    )
    assert (await kit.call(api.JOB_REGISTER, request)).version == 1
    assert await cluster.values() == {"A": "kept"}


async def test_the_ids_of_another_job_give_no_access_to_its_values(cluster, kit):
    await cluster.release(project({"A": "theirs"}))
    with pytest.raises(InvalidInput, match='no value for A of the task "t"'):
        await kit.run(replace(await cluster.job(), id="other"))


async def test_values_go_with_their_last_version_but_the_latest_outlast_a_purge(cluster, kit):
    for number in range(VERSIONS_KEPT + 3):
        await kit.run(project({"SAME": "1", "CHANGING": str(number)}, count=0))
    assert cluster.stored_count() == 1 + VERSIONS_KEPT
    earlier = cluster.state.job_versions("default", "web")[1]
    await kit.purge("web")
    assert cluster.stored_count() == 2
    # an entry that was prepared before the purge
    with pytest.raises(Conflict, match="lost an encrypted value"):
        await kit.server.context.propose(JobRegister(time_ns=1, job=earlier, values=()))
    await kit.run(replace(project({"SAME": ""}), enclosure=Enclosure(unset=("CHANGING",))))
    assert await cluster.values() == {"SAME": "1"} and cluster.stored_count() == 1


async def test_values_stay_readable_when_their_root_key_is_replaced(cluster, kit):
    values = {f"V{number}": str(number) * VALUE_BYTES_MAX for number in range(10)}
    await cluster.release(project(values))
    [first] = cluster.state.variables.root_keys
    rotation = kit.server.leader.key_rotation
    await rotation.rotate()
    await kit.until(
        "the new key", lambda: all(row[2].key_id != first.id for row in cluster.state.acl.secrets())
    )
    await rotation.remove(first.id)
    assert await cluster.values() == values
    assert await changed_fields(kit, project(values)) is None


@pytest.mark.parametrize(
    ("job", "words"),
    [
        (project({"A": "hunter2\0"}), "NUL"),
        (project({"A": "hunter2" * VALUE_BYTES_MAX}), "more than 64 KB"),
        (project({f"V{number}": "hunter2" * 9000 for number in range(20)}), "1024 KB in all"),
        (project({"A=": "hunter2"}), "not a valid name"),
        (project({"A": "hunter2"}, env={"A": "1"}), "in `env` too"),
        (replace(project({}), enclosure=project({"A": "hunter2"}).enclosure), "does not list"),
    ],
)
async def test_bad_values_store_nothing_and_are_not_repeated(cluster, kit, job, words):
    with pytest.raises(InvalidInput, match=words) as refusal:
        await kit.run(job)
    assert "hunter2" not in refusal.value.message + repr(job)
    assert cluster.stored_count() == 0
