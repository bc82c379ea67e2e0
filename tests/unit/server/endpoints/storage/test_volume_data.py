"""Bindings, and the steps of moves, backups and restores, with nodes that the test plays."""

import asyncio
import uuid
from collections import defaultdict
from contextlib import suppress

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.operation import Kind
from daemon.jobspec.parse import parse_job
from daemon.model.enums import JobType
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.model.job import VolumeRequest
from daemon.model.levels import ATTRIBUTE
from daemon.model.policies import Constraint, ParameterizedConfig, PeriodicConfig
from daemon.model.storage.backup import RESTIC_ATTRIBUTE, BackupTarget
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.snapshots import Snapshot
from daemon.model.storage.volume import (
    BACKUP,
    MOVE,
    USUAL_CAPABILITIES,
    Adoption,
    DynamicVolume,
    Step,
    VolumeOperation,
    VolumeOutcome,
    plugin_attribute,
)
from daemon.model.write import WriteId
from daemon.state.commands import BackupRepositoryUpdate, VolumeOperationBegin, VolumesPut
from tests.support import quotakit
from tests.support.aclkit import ask, token_for
from tests.support.httpkit import HttpKit
from tests.support.idle_storage import IdleRestic
from tests.support.serverkit import cancelled, make_job, make_node

ATTRIBUTES = {
    **make_node().attributes,
    ATTRIBUTE: "6",
    RESTIC_ATTRIBUTE: "true",
    plugin_attribute("mkdir"): "1",
}
NIGHTLY = BackupPolicy(target="offsite", stop_tasks=True)


def using(*names, job="db", count=1, group=None, **asked):
    volumes = {name: VolumeRequest(name=name, source=name, **asked) for name in names}
    return make_job(job, count=count, group={"volumes": volumes, **(group or {})})


class Site:
    def __init__(self, kit):
        self.kit, self.state, self.nodes, self.lost = kit, kit.server.context.state, {}, set()
        #: what restic would list, by the name of the volume.
        self.listed = defaultdict(list)

    async def call(self, operation, **fields):
        if operation.kind is Kind.WRITE:
            fields["write_id"] = WriteId(writer=uuid.uuid4().hex, number=1)
            await self.kit.call(operation, operation.request(**fields))
        return await self.kit.call(operation, operation.request(**fields))

    async def as_node(self, node_id, operation, **fields):
        node = next(each for each in self.nodes.values() if each.id == node_id)
        return await self.call(operation, node_id=node.id, secret_id=node.secret_id, **fields)

    async def beat(self):
        while True:
            for name in self.nodes.keys() - self.lost:
                await self.kit.beat(self.nodes[name])
            await asyncio.sleep(3)

    async def volume(self, name="pg", node="a", **fields):
        volume = DynamicVolume(
            id=str(uuid.uuid4()),
            name=name,
            node_id=self.nodes[node].id,
            plugin_id="mkdir",
            capabilities=USUAL_CAPABILITIES,
            **fields,
        )
        await self.call(api.VOLUME_PUT, volume=volume, is_new=True)
        await self.settle()
        return volume

    async def settle(self):
        for each in self.state.volumes.all():
            outcome = VolumeOutcome(revision=each.revision, host_path=f"/{each.storage_id}")
            await self.as_node(each.node_id, api.NODE_REPORT_VOLUME, id=each.id, outcome=outcome)
        await self.kit.end_stopped()
        await asyncio.sleep(1)

    async def report(self, record, operation=api.NODE_REPORT_STEP, **fields):
        step = {"operation_id": record.operation.id, "volume_id": record.id, "step": record.step}
        return await self.as_node(record.node_id, operation, **step, has_ended=True, **fields)

    async def perform(self, until=None):
        """Perform steps. Returns the record whose step is `until`."""
        while True:
            await self.settle()
            record = next((each for each in self.state.volumes.all() if each.step_to_perform), None)
            if record is None or record.step == until:
                return record
            await self.report(record, listings=self.run_restic(record) if record.step.uses_restic else {})

    def run_restic(self, record):
        """Returns the snapshots of each volume of the operation afterwards."""
        members = self.state.volumes.in_operation(record.operation.id)
        if record.step in (Step.BACKUP, Step.PAUSED_BACKUP):
            for member in members:
                snapshot = Snapshot(
                    id=uuid.uuid4().hex[:8],
                    time_ns=5 + len(self.listed[member.name]),
                    cluster=self.state.volumes.writer.id,
                    backup_id=record.operation.id[:8],
                )
                self.listed[member.name].append(snapshot)
        return {each.storage_id: tuple(self.listed[each.copy_of or each.name]) for each in members}

    async def repositories(self):
        """Those of volumes."""
        return [row for row in (await self.call(api.REPOSITORY_LIST)).repositories if row.volume_id]

    async def lose(self, name):
        self.lost.add(name)
        await asyncio.sleep(40)

    def places(self, job="db"):
        return [
            self.state.node(each.node_id).name
            for each in sorted(self.kit.live(job), key=lambda each: each.name)
        ]

    def volumes(self):
        return sorted(
            (each.copy_of or each.name, self.state.node(each.node_id).name, each.status)
            for each in self.state.volumes.all()
        )


@pytest.fixture
async def site(kit):
    site = Site(kit)
    for name in "abc":
        site.nodes[name] = await kit.node(name, attributes=ATTRIBUTES)
    await site.call(api.TARGET_PUT, target=BackupTarget(name="offsite", repository="/backups"))
    beats = asyncio.create_task(site.beat())
    yield site
    await cancelled(beats)


@pytest.mark.parametrize("then", ["nothing", "purged", "renamed"])
async def test_a_job_starts_on_another_volume_only_when_it_is_released(site, then):
    await site.volume()
    await site.kit.run_and_settle(job := using("pg"))
    if then == "purged":
        await site.kit.purge("db")
    await site.lose("a")
    await site.volume(node="b")
    groups = (replace(job.task_groups[0], name="renamed"),) if then == "renamed" else job.task_groups
    ended = await site.kit.run_and_settle(replace(job, task_groups=groups))
    [metric] = ended.failed_tg_allocs.values()
    assert (
        not site.places()
        and '"a"' in metric.suggestions[0]
        and "volume release db pg" in metric.suggestions[-1]
    )
    await site.call(api.VOLUME_RELEASE, job_id="db", volume="pg")
    await site.settle()
    assert site.places() == ["b"]


@pytest.mark.parametrize(
    ("said", "places"), [("", []), ("sticky = false", ["b"]), ("read_only = true", ["b"])]
)
async def test_a_job_file_can_accept_any_volume_of_the_name(site, said, places):
    text = (
        f'job "db" '
        f'{{\ngroup "g" {{\nvolume "pg" {{\nsource = "pg"\n{said}\n}}\ntask "t" {{ driver = "mock_driver" }}\n}}\n}}'
    )
    await site.volume()
    await site.kit.run_and_settle(using(group={"volumes": parse_job(text).job.task_groups[0].volumes}))
    await site.volume(node="b")
    await site.lose("a")
    assert site.places() == places


async def test_each_index_returns_to_its_volume_after_scaling(site):
    for count, node in enumerate("cab", 1):
        await site.volume(node=node)
        await site.kit.run_and_settle(
            using("pg", count=count, group={"constraints": (Constraint(operand="distinct_hosts"),)})
        )
    for count in (0, 1, 3):
        await site.kit.run_and_settle(using("pg", count=count))
        await site.settle()
        assert site.places() == list("cab")[:count]


async def test_an_update_in_place_binds_a_group_to_its_node(site):
    await site.kit.run_and_settle(using())
    [before] = site.kit.live("db")
    await site.kit.run_and_settle(using(group={"sticky_node": True}))
    assert [each.id for each in site.kit.live("db")] == [before.id]
    await site.lose(*site.places())
    assert not site.places()
    await site.call(api.VOLUME_RELEASE, job_id="db")
    await site.settle()
    assert site.places()


async def test_the_first_volume_of_a_stopped_job_goes_to_its_host_paths(site):
    async def create(job_id):
        volume = DynamicVolume(
            id=str(uuid.uuid4()), name="new", node_id="", plugin_id="mkdir", capabilities=USUAL_CAPABILITIES
        )
        await site.call(api.VOLUME_PUT, volume=volume, is_new=True, job_id=job_id, needs_known_node=True)
        return (await site.call(api.VOLUME_GET, id=volume.id)).volume.node_id

    await site.kit.run_and_settle(using(group={"sticky_node": True}))
    [home] = site.places()
    await site.volume("other", home)
    await site.call(api.JOB_DEREGISTER, id="db")
    with pytest.raises(Conflict, match="several nodes could have"):
        await create("unknown")
    assert await create("db") == site.nodes[home].id


@pytest.mark.parametrize("then", ["returns", "is stopped"])
async def test_a_job_that_waits_for_the_node_with_its_data_keeps_its_share_of_the_quota(site, then):
    await quotakit.put_quota(site.kit, cpu=100)
    await quotakit.attach(site.kit)
    await site.volume()
    await site.kit.run_and_settle(using("pg"))
    [before] = site.kit.live("db")
    await site.kit.run(using(job="rival"))
    await site.lose("a")
    assert not site.places("rival")
    if then == "returns":
        site.lost.clear()
        await asyncio.sleep(10)
        assert [each.id for each in site.kit.live("db")] == [before.id]
    else:
        await site.call(api.JOB_DEREGISTER, id="db")
        await site.settle()
        assert site.places("rival")


async def test_a_colocated_job_moves_with_all_its_volumes(site):
    first, _ = await site.volume(), await site.volume("files")
    groups = (
        replace(using(*names).task_groups[0], name=f"g{at}")
        for at, names in enumerate([["pg"], ["files"], []])
    )
    await site.kit.run_and_settle(replace(using(), colocate=True, task_groups=tuple(groups)))
    await site.call(api.VOLUME_MOVE, id="pg", node_id="b")
    assert await site.perform(Step.COPY) and site.places() == ["a"] * 3
    assert await site.perform(Step.SYNC) and site.places() == ["a"] * 3
    await site.perform()
    assert site.places() == ["b"] * 3 and all(each.previous_allocation for each in site.kit.live("db"))
    assert site.volumes() == [
        (name, *each) for name in ("files", "pg") for each in (("a", "superseded"), ("b", "ready"))
    ]
    assert (await site.call(api.VOLUME_GET, id="pg")).volume.id == first.id
    # the file of the volume still names its first node
    await site.call(api.VOLUME_PUT, volume=replace(first, backup=NIGHTLY))


@pytest.mark.parametrize("step", [Step.COPY, Step.STOP, Step.SYNC])
@pytest.mark.parametrize("how", ["error", "cancel", "lost"])
async def test_an_interrupted_move_leaves_the_source_in_use(site, step, how):
    await site.volume()
    await site.kit.run_and_settle(using("pg"))
    await site.call(api.VOLUME_MOVE, id="pg", node_id="b")
    record = await site.perform(step)
    if how == "error":
        await site.report(record, error="the disk is full")
    else:
        await (site.lose("b") if how == "lost" else site.call(api.VOLUME_CANCEL, id="pg"))
    with pytest.raises(NotFound):
        await site.report(record)
    await site.settle()
    assert site.places() == ["a"] and site.volumes() == [("pg", "a", "ready")]


async def test_a_job_whose_deployment_has_failed_keeps_its_allocation_in_a_backup(site):
    await site.volume(backup=NIGHTLY)
    await site.kit.run_and_settle(using("pg"))
    await site.call(api.DEPLOYMENT_FAIL, deployment_id=site.state.latest_deployment("default", "db").id)
    await site.call(api.VOLUME_BACKUP, id="pg")
    before = site.kit.live("db")
    assert await site.perform(Step.PAUSED_BACKUP) and await site.perform(Step.PRUNE)
    assert [each.id for each in site.kit.live("db")] == [each.id for each in before]


@pytest.mark.parametrize(
    ("group", "why"),
    [
        ({"constraints": (Constraint(l_target="${node.unique.name}", r_target="a"),)}, "could not run there"),
        ({"sticky_node": True}, "host paths"),
    ],
)
async def test_a_volume_does_not_move_where_its_job_cannot_follow(site, group, why):
    await site.volume()
    await site.kit.run_and_settle(using("pg", group=group))
    for node in ("b", ""):
        with pytest.raises(Conflict, match=why):
            await site.call(api.VOLUME_MOVE, id="pg", node_id=node)
    with pytest.raises(Conflict, match=why):
        await site.call(
            api.NODE_DRAIN, node_id=site.nodes["a"].id, drain_spec=api.DrainSpec(move_volumes=True)
        )


async def test_each_attempt_to_move_tries_another_node(site):
    await site.volume()
    await site.kit.run_and_settle(using("pg"))
    tried = []
    for _ in range(3):
        await site.call(api.VOLUME_MOVE, id="pg")
        copy = await site.perform(Step.COPY)
        tried.append(site.state.node(copy.node_id).name)
        await site.report(copy, error="no such image")
        await site.perform()
    assert sorted(tried[:2]) == ["b", "c"] and tried[2] == tried[0]


async def test_a_drain_does_not_advise_stopping_a_job_whose_volume_is_moving(site):
    await site.volume()
    await site.kit.run_and_settle(using("pg"))
    await site.call(api.NODE_DRAIN, node_id=site.nodes["a"].id, drain_spec=api.DrainSpec(move_volumes=True))
    await site.perform(Step.COPY)
    await asyncio.sleep(3)
    assert not (await site.kit.why("db")).waits


@pytest.mark.parametrize(
    ("node", "why"), [(None, "do not exist: wal"), ("b", "are on different nodes: pg, wal")]
)
async def test_a_colocated_job_names_the_volumes_that_block_it(site, node, why):
    await site.volume("pg")
    if node:
        await site.volume("wal", node)
    groups = tuple(replace(using(name).task_groups[0], name=name) for name in ("pg", "wal"))
    await site.kit.run(replace(using("pg"), task_groups=groups, colocate=True))
    await site.settle()
    assert site.places() == []
    assert why in str(await site.kit.why("db"))


async def test_a_job_says_that_the_drained_node_with_its_data_has_gone_down(site):
    await site.volume()
    await site.kit.run_and_settle(using("pg"))
    await site.call(api.NODE_DRAIN, node_id=site.nodes["a"].id, drain_spec=api.DrainSpec(deadline_ns=-1))
    await site.settle()
    await site.settle()
    await site.lose("a")
    why = str(await site.kit.why("db"))
    assert "the node is down" in why
    assert "eligible" not in why.replace("nodes_class_ineligible", "")


async def test_only_the_copy_that_a_move_leaves_has_a_date(site):
    await site.volume(backup=NIGHTLY)
    await site.call(api.VOLUME_BACKUP, id="pg")
    await site.perform()
    began_ns = site.kit.server.context.clock.wall_ns()
    await site.call(api.VOLUME_MOVE, id="pg", node_id="b")
    await site.perform()
    await site.call(api.VOLUME_RESTORE, id="pg")
    await site.perform()
    [dated] = (each for each in (await site.call(api.VOLUME_LIST)).volumes if each.moved_ns)
    assert dated.node_id == site.nodes["a"].id
    assert began_ns < dated.moved_ns < site.kit.server.context.clock.wall_ns()


async def test_an_anonymous_volume_is_restored_where_its_project_goes(site):
    await site.volume(backup=NIGHTLY)
    await site.volume("db.store.anonymous", backup=NIGHTLY)
    store = replace(using().task_groups[0], name="store", keep_anonymous_volumes=True)
    job = using("pg")
    await site.kit.run_and_settle(replace(job, colocate=True, task_groups=(*job.task_groups, store)))
    for name in ("pg", "db.store.anonymous"):
        await site.call(api.VOLUME_BACKUP, id=name)
        await site.perform()
    await site.lose("a")
    for name in ("pg", "db.store.anonymous"):
        await site.call(api.VOLUME_RESTORE, id=name, force=True)
        await site.perform()
    [node] = {node for _, node, status in site.volumes() if status == "ready"}
    assert site.places() == [node, node]


async def test_a_job_is_a_former_writer_once_neither_its_version_nor_an_allocation_uses_the_volume(site):
    async def former_writers():
        summaries = (await site.call(api.VOLUME_SUMMARIES)).summaries
        return {summary.volume.name: summary.former_writers for summary in summaries}

    for name in ("pg", "old"):
        await site.volume(name)
    await site.kit.run_and_settle(using("pg", "old"))
    assert await former_writers() == {"pg": (), "old": ()}
    await site.kit.run_and_settle(using("pg"))
    await site.settle()
    assert await former_writers() == {"pg": (), "old": ("db",)}
    await site.kit.purge("db")
    await site.settle()
    assert await former_writers() == {"pg": (), "old": ()}


async def test_only_the_destination_of_a_move_may_read_the_volume(site):
    await site.volume()
    await site.call(api.VOLUME_MOVE, id="pg", node_id="b")
    move = (await site.perform(Step.COPY)).operation
    asked = {
        "operation_id": move.id,
        "source_node_id": move.source_node_id,
        "namespace": "default",
        "name": "pg",
    }
    with pytest.raises(PermissionDenied):
        await site.as_node(site.nodes["c"].id, api.NODE_FETCH_FILES, query=api.FileQuery(), **asked)


async def test_a_forced_restore_ends_without_a_switch_if_the_old_node_returns_first(site):
    await site.volume(backup=NIGHTLY)
    await site.kit.run_and_settle(using("pg"))
    await site.call(api.VOLUME_BACKUP, id="pg")
    await site.perform()
    await site.lose("a")
    await site.call(api.VOLUME_RESTORE, id="pg", node_id="c", force=True)
    await site.perform(Step.RESTORE)
    site.lost.clear()
    await asyncio.sleep(10)
    await site.perform()
    assert site.places() == ["a"] and site.volumes() == [("pg", "a", "ready")]
    assert "has returned" in (await site.call(api.VOLUME_GET, id="pg")).volume.operation.error


async def test_a_forced_restore_keeps_the_old_node_from_using_its_copy(site):
    await site.volume(backup=NIGHTLY)
    await site.kit.run_and_settle(using("pg"))
    await site.call(api.VOLUME_BACKUP, id="pg")
    await site.perform()
    await site.lose("a")
    with pytest.raises(Conflict, match="-force"):
        await site.call(api.VOLUME_RESTORE, id="pg")
    await site.call(api.VOLUME_RESTORE, id="pg", node_id="c", force=True)
    await site.perform()
    site.lost.clear()
    await asyncio.sleep(10)
    assert site.places() == ["c"] and site.volumes() == [("pg", "a", "superseded"), ("pg", "c", "ready")]
    assert [bool(each.backup) for each in site.state.volumes.all()] == [True, False]


async def test_a_schedule_begins_backups_and_their_password_outlives_the_volume(site):
    await site.volume(backup=replace(NIGHTLY, cron="* * * * *"))
    await asyncio.sleep(61)
    grant = await site.report(await site.perform(Step.CHECK), api.NODE_BEGIN_STEP)
    await site.perform()
    with pytest.raises(Conflict, match="uses this target"):
        await site.call(api.TARGET_DELETE, name="offsite")
    await site.lose("a")
    await asyncio.sleep(121)
    [row] = await site.repositories()
    assert "is down" in row.error and row.snapshots and row.secret is None
    await site.call(api.VOLUME_DELETE, id="pg", force=True)
    [order] = grant.orders
    assert (await site.call(api.BACKUP_PASSWORD, name="pg")).repositories == (order.access,)
    assert order.access.password.encode() not in b"".join(site.state.snapshot().pieces())
    await site.call(api.TARGET_DELETE, name="offsite")


async def test_a_repository_may_be_missing_once_after_its_target_has_moved(site):
    async def must_exist():
        grant = await site.report(await site.perform(Step.CHECK), api.NODE_BEGIN_STEP)
        return grant.orders[0].expected.has_repository

    await site.volume(backup=NIGHTLY)
    await site.call(api.VOLUME_BACKUP, id="pg")
    await site.perform()
    await site.call(api.TARGET_PUT, target=BackupTarget(name="offsite", repository="/elsewhere"))
    assert "new location" in (await site.call(api.VOLUME_GET, id="pg")).repository.error
    await site.call(api.VOLUME_BACKUP, id="pg")
    assert not await must_exist()
    site.listed.clear()
    await site.perform()
    repository = (await site.call(api.VOLUME_GET, id="pg")).repository
    assert not repository.lost_ns and not repository.error
    await site.call(api.VOLUME_BACKUP, id="pg")
    assert await must_exist()


async def test_accepting_confirming_and_taking_over_can_arrive_twice(site):
    await site.volume(backup=NIGHTLY, is_unfilled=True)
    await site.call(api.VOLUME_ACCEPT, id="pg")
    await site.settle()
    assert site.volumes() == [("pg", "a", "ready")]

    (row,) = await site.repositories()
    context = site.kit.server.context
    await context.propose(
        BackupRepositoryUpdate(time_ns=context.clock.now_ns(), key=row.key, shrunk="0123abcd")
    )
    await site.call(api.VOLUME_CONFIRM, id="pg")
    await site.call(api.TARGET_TAKE_OVER, name="offsite")
    listed = await site.call(api.REPOSITORY_LIST)
    assert not listed.repositories[0].shrunk
    assert "offsite" in listed.writer.took_over_ns


@pytest.mark.parametrize("found", [("pg", "wal"), ("pg",), ("pg", "wal", "wal")])
async def test_found_copies_are_accepted_for_a_whole_job_or_not_at_all(site, found):
    volumes = {name: await site.volume(name) for name in ("pg", "wal")}
    await site.kit.run(using("pg", "wal"))
    context = site.kit.server.context
    for number, name in enumerate(found):
        copy = replace(volumes[name], id=str(uuid.uuid4()), name=f"{name}.found-{number}", copy_of=name)
        copy = replace(copy, node_id=site.nodes["b"].id)
        await context.propose(VolumesPut(time_ns=context.clock.now_ns(), volumes=(copy,)))
    await site.settle()
    if len(found) == 2:
        await site.call(api.VOLUME_ACCEPT, id="pg.found-0")
    else:
        with pytest.raises(Conflict, match='also uses the volume "wal"'):
            await site.call(api.VOLUME_ACCEPT, id="pg.found-0")
    await site.perform()
    assert site.places() == ["b" if len(found) == 2 else "a"]


async def test_a_failed_backup_without_a_schedule_raises_an_alert(site):
    await site.volume(backup=NIGHTLY)
    await site.call(api.VOLUME_BACKUP, id="pg")
    await site.report(await site.perform(Step.CHECK), error="wrong password")
    await asyncio.sleep(130)
    assert "cluster/backup/default/pg" in [each.id for each in (await site.call(api.ALERT_LIST)).alerts]


async def test_a_restore_over_http_can_exclude_a_volume(site):
    for name in ("pg", "wal"):
        await site.volume(name, backup=NIGHTLY)
    await site.kit.run_and_settle(using("pg", "wal"))
    body = {"Snapshot": "0123abcd", "WithCompanions": True, "Excluded": ["wal"]}
    assert (await HttpKit(site.kit).send("PUT", "/v1/volume/host/pg/restore", body)).status == 200
    assert [name for name, _, status in site.volumes() if status == "incoming"] == ["pg"]


async def test_a_restore_with_a_misspelt_field_is_refused(site):
    await site.volume(backup=NIGHTLY)
    for key, status in (("SnapshotID", 400), ("Snapshot", 200)):
        assert (
            await HttpKit(site.kit).send("PUT", "/v1/volume/host/pg/restore", {key: "0123abcd"})
        ).status == status
    assert (await site.call(api.VOLUME_GET, id="pg")).volume.operation.snapshot == "0123abcd"


@pytest.mark.parametrize("type", [JobType.BATCH, JobType.SYSBATCH])
async def test_batch_work_is_awaited_and_not_stopped(site, type):
    await site.volume(backup=NIGHTLY)
    await site.kit.run_and_settle(
        make_job("db", type=type, group={"volumes": using("pg").task_groups[0].volumes})
    )
    await site.call(api.VOLUME_BACKUP, id="pg")
    assert await site.perform(Step.WAIT) and await site.perform(Step.PAUSED_BACKUP) and site.places() == ["a"]


async def test_the_launches_of_a_periodic_job_share_one_volume(site):
    await site.volume()
    job = make_job("db", type=JobType.BATCH, group={"volumes": using("pg").task_groups[0].volumes})
    await site.kit.run(replace(job, periodic=PeriodicConfig(specs=("* * * * *",))))
    await asyncio.sleep(61)
    await site.volume(node="b")
    await site.lose("a")
    await asyncio.sleep(61)
    assert not list(site.state.allocs_by_node(site.nodes["b"].id))
    await site.call(api.VOLUME_RELEASE, job_id="db", volume="pg")
    await site.settle()
    assert list(site.state.allocs_by_node(site.nodes["b"].id))


@pytest.mark.parametrize("nodes", ["a", "ac"])
async def test_dispatched_jobs_keep_to_their_volume_unless_they_had_several(site, nodes):
    for node in nodes:
        await site.volume(node=node)
    job = make_job("db", type=JobType.BATCH, group={"volumes": using("pg").task_groups[0].volumes})
    await site.kit.run(replace(job, parameterized_job=ParameterizedConfig()))
    await site.call(api.JOB_DISPATCH, job_id="db")
    await site.settle()
    await site.volume(node="b")
    for node in nodes:
        await site.lose(node)
    await site.call(api.JOB_DISPATCH, job_id="db")
    await site.settle()
    assert bool(list(site.state.allocs_by_node(site.nodes["b"].id))) == (nodes == "ac")


@pytest.mark.parametrize(("size", "adoption"), [(0, Adoption.ANY), (100, Adoption.UNLESS_EMPTY)])
async def test_a_volume_without_an_identity_adopts_no_empty_directory_if_its_backups_have_data(
    site, size, adoption
):
    await site.volume(backup=NIGHTLY)
    await site.call(api.VOLUME_BACKUP, id="pg")
    await site.perform()
    [volume] = site.state.volumes.all()
    await site.kit.server.context.propose(
        VolumesPut(time_ns=1, volumes=(replace(volume, adoption=Adoption.NONE, operation=None),))
    )
    record = await site.perform(Step.LIST)
    await site.report(
        record, listings={record.storage_id: (Snapshot(id="0123abcd", time_ns=5, size_bytes=size),)}
    )
    await asyncio.sleep(2)
    assert (await site.call(api.VOLUME_GET, id="pg")).volume.adoption is adoption


@pytest.mark.parametrize(
    ("kind", "steps"), [(BACKUP, (Step.OFFLINE_BACKUP, Step.PRUNE)), (MOVE, (Step.STOP, Step.SYNC))]
)
async def test_no_node_may_continue_an_operation_as_version_0_4_has_planned_it(site, kind, steps):
    await site.volume(backup=NIGHTLY)
    [volume] = site.state.volumes.all()
    [row] = await site.repositories()
    record = replace(volume, operation=VolumeOperation(id="old", kind=kind, steps=steps, repository=row.key))
    await site.kit.server.context.propose(VolumeOperationBegin(time_ns=1, volumes=(record,)))
    with pytest.raises(Conflict, match="before an upgrade") as refusal:
        await site.report(record, api.NODE_BEGIN_STEP)
    await site.report(record, error=refusal.value.message)
    assert site.volumes() == [("pg", "a", "ready")]


async def test_a_second_volume_of_one_name_must_be_asked_for(site):
    first = await site.volume()
    again = replace(first, id=str(uuid.uuid4()), node_id="")
    with pytest.raises(Conflict, match="exists already"):
        await site.call(api.VOLUME_PUT, volume=again, is_new=True)
    await site.volume(node="b")
    await site.call(api.VOLUME_PUT, volume=again, is_new=True, is_another=True)
    assert [node for _, node, _ in site.volumes()] == ["a", "b", "c"]


async def test_a_new_target_verifies_its_data_and_an_existing_one_keeps_its_choice(site):
    for said, expected in ((None, True), (False, False), (None, False)):
        await site.call(api.TARGET_PUT, target=BackupTarget(name="new", repository="/new", verify_data=said))
        assert site.state.table("backup_targets").get("new").verify_data is expected


@pytest.mark.parametrize("name", ["PATH", "RESTIC_PASSWORD_COMMAND", "AWS_SHARED_CREDENTIALS_FILE"])
async def test_the_variable_of_a_target_cannot_choose_a_program(site, name):
    target = BackupTarget(name="offsite", repository="/backups", secrets="s3")
    await site.call(api.VARIABLE_PUT, path="s3", items={"AWS_ACCESS_KEY_ID": "id"})
    await site.call(api.TARGET_PUT, target=target)
    await site.call(api.VARIABLE_PUT, path="s3", items={"AWS_ACCESS_KEY_ID": "id", name: "/x"})
    with pytest.raises(InvalidInput, match=name):
        await site.call(api.TARGET_PUT, target=target)
    await site.volume(backup=NIGHTLY)
    await site.call(api.VOLUME_BACKUP, id="pg")
    with pytest.raises(InvalidInput, match=name):
        await site.report(await site.perform(Step.CHECK), api.NODE_BEGIN_STEP)


async def test_a_backup_succeeds_only_when_its_password_is_in_the_target(site, monkeypatch):
    async def refuse(*_):
        raise Conflict("the disk is full")

    async def last_step():
        await site.call(api.VOLUME_BACKUP, id="pg")
        record = await site.perform(Step.PRUNE)
        with suppress(Unavailable):
            return await site.report(record, api.NODE_BEGIN_STEP)
        await asyncio.sleep(1)
        return await site.report(record, api.NODE_BEGIN_STEP)

    with monkeypatch.context() as full:
        full.setattr(IdleRestic, "back_up_file", refuse)
        await site.volume(backup=NIGHTLY)
        for _ in range(2):
            with pytest.raises(Conflict, match=r"its password.*the disk is full"):
                await last_step()
            await site.call(api.VOLUME_CANCEL, id="pg")
    assert (await last_step()).orders


async def test_no_shorthand_grants_the_data_and_before_needs_exec(guarded):
    await guarded.call(
        api.TARGET_PUT, api.BackupTargetPutRequest(target=BackupTarget(name="t", repository="/b"))
    )
    writer = await token_for(
        guarded, "w", 'namespace "default" {\npolicy = "write"\ncapabilities = ["host-volume-write"]\n}'
    )
    for operation in (api.VOLUME_MOVE, api.VOLUME_RESTORE, api.VOLUME_EXPORT, api.VOLUME_IMPORT):
        with pytest.raises(PermissionDenied):
            await ask(guarded, operation, writer, stream=object() if operation.is_stream else None, id="pg")
    creator = await token_for(guarded, "c", 'namespace "default" { capabilities = ["host-volume-create"] }')
    volume = DynamicVolume(
        id=str(uuid.uuid4()),
        name="pg",
        node_id="",
        plugin_id="mkdir",
        backup=BackupPolicy(target="t", before="dump"),
    )
    with pytest.raises(PermissionDenied, match="alloc-exec"):
        await ask(guarded, api.VOLUME_PUT, creator, volume=volume, is_new=True)
