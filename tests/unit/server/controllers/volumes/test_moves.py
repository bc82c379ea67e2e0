"""A move or a restore that cannot succeed is refused with its reason, and leaves the volume where it is."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import Eligibility
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.policies import Constraint
from daemon.model.resources import Resources
from daemon.model.storage.backup import RESTIC_ATTRIBUTE
from daemon.model.storage.volume import Step
from tests.support.serverkit import make_job
from tests.unit.server.endpoints.storage.test_volume_data import ATTRIBUTES, NIGHTLY, using

WITHOUT_RESTIC = {name: value for name, value in ATTRIBUTES.items() if name != RESTIC_ATTRIBUTE}


async def backed_up(site, *names):
    for name in names:
        await site.volume(name, backup=NIGHTLY)
    await site.kit.run_and_settle(using(*names))
    for name in names:
        await site.call(api.VOLUME_BACKUP, id=name)
        await site.perform()


async def last_error(site):
    return (await site.call(api.VOLUME_GET, id="pg")).volume.operation.error


async def test_a_volume_does_not_move_to_its_own_node(site):
    await site.volume()
    with pytest.raises(Conflict, match="is on node a already"):
        await site.call(api.VOLUME_MOVE, id="pg", node_id="a")


async def test_a_volume_that_moves_takes_no_other_order(site):
    volume = await site.volume(backup=NIGHTLY)
    await site.call(api.VOLUME_MOVE, id=volume.id)
    await site.perform(Step.COPY)
    for operation in (api.VOLUME_MOVE, api.VOLUME_BACKUP):
        with pytest.raises(Conflict, match="move"):
            await site.call(operation, id=volume.id)
    with pytest.raises(Conflict, match="encamp volume cancel"):
        await site.call(api.VOLUME_PUT, volume=replace(volume, backup=None))


async def test_the_copy_that_a_move_leaves_cannot_move(site):
    await site.volume()
    await site.call(api.VOLUME_MOVE, id="pg", node_id="b")
    await site.perform()
    [left] = [volume for volume in site.state.volumes.all() if volume.copy_of]
    with pytest.raises(Conflict, match="is superseded"):
        await site.call(api.VOLUME_MOVE, id=left.id, node_id="c")


async def test_a_volume_does_not_move_to_a_node_that_is_full(site):
    await site.volume()
    await site.kit.run_and_settle(using("pg"))
    on_b = Constraint(l_target="${node.unique.name}", r_target="b")
    large = {"resources": Resources(cpu=3950, memory_mb=64)}
    await site.kit.run_and_settle(make_job("large", task=large, constraints=(on_b,)))
    with pytest.raises(Conflict, match="cpu"):
        await site.call(api.VOLUME_MOVE, id="pg", node_id="b")


@pytest.mark.parametrize("step", [Step.COPY, Step.STOP, Step.SYNC])
async def test_a_move_is_given_up_if_the_job_begins_to_use_another_volume(site, step):
    for name in "ab":
        await site.kit.node(name, attributes=ATTRIBUTES | {ATTRIBUTE: str(LEVEL)})
    for name in ("pg", "wal"):
        await site.volume(name)
    await site.kit.run_and_settle(using("pg"))
    await site.call(api.VOLUME_MOVE, id="pg", node_id="b")
    assert await site.perform(step)
    await site.kit.run_and_settle(using("pg", "wal"))
    await site.perform()
    assert 'has begun to use the volume "wal"' in await last_error(site)
    await site.settle()
    assert site.volumes() == [("pg", "a", "ready"), ("wal", "a", "ready")]
    assert site.places() == ["a"]


@pytest.mark.thorough
async def test_a_drain_says_why_a_volume_cannot_move_any_more_and_tries_again(site):
    await site.volume()
    await site.kit.run_and_settle(using("pg"))
    await site.call(api.NODE_DRAIN, node_id=site.nodes["a"].id, drain_spec=api.DrainSpec(move_volumes=True))
    await site.report(await site.perform(Step.COPY), error="the connection was lost")
    for name in "bc":
        await site.call(api.NODE_ELIGIBILITY, node_id=site.nodes[name].id, eligibility=Eligibility.INELIGIBLE)
    await site.settle()
    await asyncio.sleep(310)
    assert "it is not ready" in await last_error(site)
    await site.call(api.NODE_ELIGIBILITY, node_id=site.nodes["c"].id, eligibility=Eligibility.ELIGIBLE)
    await asyncio.sleep(310)
    await site.perform()
    assert site.places() == ["c"]


@pytest.mark.parametrize(
    ("snapshot", "refusal", "why"),
    [("", NotFound, "has no backups"), ("latest", InvalidInput, "is not a snapshot id")],
)
async def test_a_restore_needs_a_snapshot(site, snapshot, refusal, why):
    await site.volume()
    with pytest.raises(refusal, match=why):
        await site.call(api.VOLUME_RESTORE, id="pg", snapshot=snapshot)


async def test_a_new_volume_gets_the_backup_of_its_namesake_only_on_request(site):
    await backed_up(site, "pg")
    await site.kit.purge("db")
    await site.call(api.VOLUME_DELETE, id="pg", force=True)
    await site.volume(node="b")
    with pytest.raises(NotFound, match="no backups of its own; choose one"):
        await site.call(api.VOLUME_RESTORE, id="pg")


async def test_a_restore_does_not_separate_the_volumes_of_a_job(site):
    await backed_up(site, "pg", "wal")
    with pytest.raises(Conflict, match='must stay on one node with "wal"'):
        await site.call(api.VOLUME_RESTORE, id="pg", node_id="b")


@pytest.mark.parametrize("node", ["a", "b"])
async def test_a_restore_needs_restic_on_its_node(site, node):
    await backed_up(site, "pg")
    await site.kit.node(node, attributes=WITHOUT_RESTIC)
    with pytest.raises(Conflict, match="restic"):
        await site.call(api.VOLUME_RESTORE, id="pg", node_id=node)
