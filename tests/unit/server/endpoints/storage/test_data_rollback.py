"""A job's version and its data return together or not at all, with nodes that the test plays."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.policies import UpdateStrategy
from daemon.model.releases.enclosure import Enclosure
from daemon.model.releases.history import ReleaseWish
from daemon.model.storage.backup import BackupTarget
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import Step
from tests.support.aclkit import ask, token_for
from tests.support.serverkit import cancelled
from tests.unit.server.endpoints.storage.test_volume_data import ATTRIBUTES, NIGHTLY, Site, using


class Shop(Site):
    def __init__(self, kit):
        super().__init__(kit)
        self.snapshots = []

    async def release(self, name, *, is_backed_up=False, is_stable=False, policy=None):
        wish = ReleaseWish(is_backed_up=is_backed_up, backup_policies={"pg": policy} if policy else {})
        job = replace(using("pg"), enclosure=Enclosure(release=wish))
        [group] = job.task_groups
        tasks = (replace(group.tasks[0], env={"RELEASE": name}),)
        await self.kit.run_and_settle(replace(job, task_groups=(replace(group, tasks=tasks),)))
        await self.settle()
        if is_stable:
            await self.call(api.JOB_STABLE, job_id="db", job_version=self.state.job("default", "db").version)

    async def roll_back(self):
        """As `rollback -with-data` does. Returns the snapshot."""
        plan = await self.call(api.JOB_ROLLBACK_PLAN, id="db", with_data=True)
        data = await self.call(api.JOB_PLAN_DATA_REVERT, job_id="db", job_version=plan.job.version)
        await self.call(
            api.JOB_REVERT_WITH_DATA, job_id="db", job_version=plan.job.version, snapshot=data.snapshot.id
        )
        return data.snapshot.id

    async def perform(self, until=None):
        """As restic would, this keeps the tags of a backup."""
        while True:
            await self.settle()
            record = next((volume for volume in self.state.volumes.all() if volume.step_to_perform), None)
            if record is None or record.step == until:
                return
            if record.step is Step.PAUSED_BACKUP:
                [order] = (await self.report(record, api.NODE_BEGIN_STEP)).orders
                number = len(self.snapshots) + 1
                self.snapshots.append(Snapshot.tagged(f"{number:08}", number, order.tags))
            await self.report(record, listings={record.storage_id: tuple(self.snapshots)})

    async def back_up(self):
        await self.call(api.VOLUME_BACKUP, id="pg")
        await self.perform()

    def releases(self):
        versions = (
            self.state.job_version("default", "db", alloc.job_version) for alloc in self.kit.live("db")
        )
        return [job.task_groups[0].tasks[0].env["RELEASE"] for job in versions]


@pytest.fixture
async def shop(kit):
    shop = Shop(kit)
    shop.nodes["a"] = await kit.node("a", attributes=ATTRIBUTES | {ATTRIBUTE: str(LEVEL)})
    await shop.call(api.TARGET_PUT, target=BackupTarget(name="offsite", repository="/backups"))
    beats = asyncio.create_task(shop.beat())
    await shop.volume(backup=NIGHTLY)
    await shop.release("good", is_stable=True)
    yield shop
    await cancelled(beats)


UNCHANGED = [("pg", "a", "ready")]


async def test_the_newest_backup_of_the_earlier_version_returns_with_it(shop):
    for _ in range(2):
        await shop.back_up()
    await shop.release("bad")
    await shop.back_up()
    plan = await shop.call(api.JOB_PLAN_DATA_REVERT, job_id="db", job_version=0)
    assert (plan.snapshot.id, plan.restored) == ("00000002", ("pg",))
    await shop.call(api.JOB_REVERT_WITH_DATA, job_id="db", job_version=0)
    await shop.perform(until=Step.STOP)
    assert shop.state.job("default", "db").version == 1
    await shop.perform()
    assert shop.releases() == ["good"] and ("pg", "a", "superseded") in shop.volumes()


@pytest.mark.parametrize("is_backed_up", [True, False])
@pytest.mark.parametrize("since", ["nothing", "a revert", "values", "a revert and values"])
async def test_the_data_returns_to_the_backup_before_the_last_deployment(shop, since, is_backed_up):
    await shop.back_up()
    await shop.release("better", is_backed_up=is_backed_up, is_stable=True)
    await shop.back_up()
    await shop.release("bad", is_backed_up=is_backed_up, is_stable=True)
    if "revert" in since:
        await shop.call(api.JOB_REVERT, job_id="db", job_version=1)
    if "values" in since:
        await shop.call(api.ENV_CHANGE, job_id="db", values={"DEBUG": "1"})
    await shop.back_up()
    assert await shop.roll_back() == "00000002"
    with pytest.raises(Conflict, match="is being rolled back"):
        await shop.roll_back()
    await shop.perform()
    assert shop.releases() == ["better"]
    names = [entry.name for entry in (await shop.call(api.ENV_LIST, job_id="db")).entries]
    assert names == (["DEBUG"] if "values" in since else [])
    with pytest.raises(Conflict, match=r"rolled back already.*00000002"):
        await shop.roll_back()


async def test_a_failed_migration_names_the_rollback_that_is_possible_until_it_is_done(shop):
    await shop.back_up()
    job = replace(using("pg"), enclosure=Enclosure(release=ReleaseWish(is_backed_up=True)))
    migration = replace(job.task_groups[0], name="migrate", once=True, volumes={}, update=UpdateStrategy())
    await shop.kit.run_and_settle(replace(job, task_groups=(*job.task_groups, migration)))
    [alloc] = (alloc for alloc in shop.kit.live("db") if alloc.task_group == "migrate")
    await shop.kit.report(shop.nodes["a"], alloc, ClientStatus.FAILED, exit_code=1)
    await shop.kit.call(api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=alloc.deployment_id))
    answer = await shop.call(api.JOB_OUTCOME, id="db", version=1)
    assert "half migrated. `encamp rollback -with-data db`" in answer.data_warning
    assert "roll-back-with-data" in answer.actions
    await shop.roll_back()
    await shop.perform()
    answer = await shop.call(api.JOB_OUTCOME, id="db", version=1)
    assert not answer.data_warning and "roll-back-with-data" not in answer.actions


async def test_only_its_id_chooses_a_snapshot_that_a_rollback_has_given_up(shop):
    async def restored(**wish):
        await shop.call(api.VOLUME_RESTORE, id="pg", **wish)
        await shop.perform()
        return (await shop.call(api.VOLUME_GET, id="pg")).volume.operation.snapshot

    await shop.back_up()
    await shop.release("bad", is_backed_up=True)
    await shop.back_up()
    await shop.roll_back()
    await shop.perform()
    assert await restored() == "00000001"
    assert await restored(snapshot="00000002") == "00000002"
    assert await restored() == "00000002"


async def test_a_backup_block_changes_with_its_release_or_not_at_all(shop):
    async def release(**fields):
        wish = ReleaseWish(backup_policies={"pg": replace(NIGHTLY, **fields)})
        await shop.kit.run(replace(using("pg"), enclosure=Enclosure(release=wish)))

    async def schedule():
        return (await shop.call(api.VOLUME_GET, id="pg")).volume.backup.cron

    await shop.call(api.JOB_LOCK, job_id="db", message="incident")
    with pytest.raises(Conflict, match="incident"):
        await release(cron="0 5 * * *")
    await shop.call(api.JOB_LOCK, job_id="db", unlock=True)
    with pytest.raises(InvalidInput, match="elsewhere"):
        await release(cron="0 5 * * *", target="elsewhere")
    assert (await schedule(), shop.releases()) == (NIGHTLY.cron, ["good"])
    await release(cron="0 5 * * *")
    assert await schedule() == "0 5 * * *"


ON_REQUEST, HOURLY = replace(NIGHTLY, cron=""), replace(NIGHTLY, cron="0 * * * *")


async def policy_of(shop):
    return (await shop.call(api.VOLUME_GET, id="pg")).volume.backup


@pytest.mark.parametrize("how", ["by hand", "with data", "automatically"])
async def test_a_revert_brings_the_backup_block_back(shop, how):
    await shop.back_up()
    await shop.release("bad", policy=HOURLY)
    await shop.release("bad", policy=ON_REQUEST)
    if how == "by hand":
        await shop.call(api.JOB_REVERT, job_id="db", job_version=0)
    elif how == "with data":
        await shop.roll_back()
        await shop.perform()
    else:
        job = using("pg")
        group = replace(job.task_groups[0], update=UpdateStrategy(auto_revert=True))
        await shop.kit.run_and_settle(replace(job, task_groups=(group,)))
        deployment = shop.state.latest_deployment("default", "db")
        await shop.kit.call(api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=deployment.id))
    assert await policy_of(shop) == NIGHTLY


async def test_a_revert_ends_no_backups_and_keeps_a_block_that_was_set_since(shop):
    await shop.release("quiet", policy=ON_REQUEST)
    await shop.release("careful", policy=HOURLY)
    await shop.call(api.JOB_REVERT, job_id="db", job_version=1)
    assert await policy_of(shop) == HOURLY
    by_hand = replace(NIGHTLY, cron="0 7 * * *")
    volume = (await shop.call(api.VOLUME_GET, id="pg")).volume
    await shop.call(api.VOLUME_PUT, volume=replace(volume, backup=by_hand, host_path=""))
    await shop.call(api.JOB_REVERT, job_id="db", job_version=0)
    assert await policy_of(shop) == by_hand


async def test_a_volume_that_the_job_lacks_is_refused(shop):
    await shop.back_up()
    await shop.release("bad")
    with pytest.raises(NotFound, match="-volume takes pg"):
        await shop.call(api.JOB_PLAN_DATA_REVERT, job_id="db", job_version=0, volumes=("media",))


async def test_a_backup_of_another_version_is_taken_only_by_its_id(shop):
    await shop.release("bad")
    await shop.back_up()
    with pytest.raises(Conflict, match="deploy -backup"):
        await shop.call(api.JOB_REVERT_WITH_DATA, job_id="db", job_version=0)
    await shop.call(api.JOB_REVERT_WITH_DATA, job_id="db", job_version=0, snapshot="00000001")


@pytest.mark.parametrize("mishap", ["cancelled", "released again", "another leader"])
async def test_neither_changes_if_the_switch_does_not_happen(shop, mishap):
    await shop.back_up()
    await shop.release("bad")
    await shop.call(api.JOB_REVERT_WITH_DATA, job_id="db", job_version=0)
    await shop.perform(until=Step.RESTORE)
    if mishap == "cancelled":
        await shop.call(api.VOLUME_CANCEL, id="pg")
    elif mishap == "released again":
        await shop.kit.run(replace(shop.state.job("default", "db"), meta={"note": "newer"}))
    else:
        shop.kit.server.leader.volumes._reverts.clear()
    await shop.perform()
    await shop.settle()
    assert shop.releases() == ["bad"] and shop.volumes() == UNCHANGED


async def test_the_right_to_revert_is_not_enough(guarded):
    writer = await token_for(guarded, "writer", 'namespace "default" { policy = "write" }')
    await ask(guarded, api.JOB_REGISTER, writer, job=using())
    token = await token_for(guarded, "reverter", 'namespace "default" { capabilities = ["revert-job"] }')
    for operation in (api.JOB_PLAN_DATA_REVERT, api.JOB_REVERT_WITH_DATA):
        with pytest.raises(PermissionDenied, match="host-volume-restore"):
            await ask(guarded, operation, token, job_id="db", job_version=0)
