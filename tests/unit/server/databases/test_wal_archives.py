"""The archive of a database's log, in virtual time. The test plays the nodes and Patroni."""

import asyncio

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.storage.backup import DAY_NS
from daemon.model.storage.database import LEASE_S, Acquire, Activity
from daemon.model.storage.wal_archive import LATEST_NS, Archive
from tests.unit.server.databases.test_database_backups import DATA, details, is_founded_anew, perform, started
from tests.unit.server.test_spread_projects import BACKUP


def now_ns(site):
    return site.cluster.kit.server.context.clock.wall_ns()


async def report(site, node, **fields):
    """Returns the next order."""
    alloc = site.alloc(node)
    order = await site.cluster.as_node(alloc.node_id, api.NODE_REPORT_ARCHIVE, alloc_id=alloc.id)
    archive = replace(Archive(line=order.line, through_ns=now_ns(site)), **fields)
    return await site.cluster.as_node(
        alloc.node_id, api.NODE_REPORT_ARCHIVE, alloc_id=alloc.id, archive=archive
    )


async def base_backup(site):
    """The one that begins by itself."""
    await site.cluster.kit.until("a backup", lambda: any(each.step for each in site.state.volumes.all()), 700)
    await perform(site)
    await asyncio.sleep(10)


async def alerts(site):
    listed = (await site.cluster.call(api.ALERT_LIST)).alerts
    return [alert.details[0] for alert in listed if alert.id.endswith("/archive")]


async def restore(site, time_ns, **fields):
    return await site.cluster.call(api.DATABASE_RESTORE, job_id="shop", time_ns=time_ns, **fields)


@pytest.fixture
async def pair(site):
    """With a base backup that ends at 100, and the log until 200."""
    nodes = await started(site, backup=BACKUP)
    await base_backup(site)
    await report(site, nodes[0], start=50, end=200)
    return nodes


async def test_only_the_node_of_the_primary_gets_the_repository_and_is_believed(site, pair):
    primary, standby = pair
    order = await report(site, standby, start=200, end=900)
    assert (order.duty, order.end, order.access) == (api.Duty.TRIM, 200, None)
    assert (await report(site, primary)).access is not None
    site.doing[standby] = Activity.CLONING
    await asyncio.sleep(2)
    assert (await report(site, standby)).duty is api.Duty.WAIT


@pytest.mark.parametrize("is_interrupted", [False, True])
async def test_a_first_base_backup_that_a_failover_ends_is_repeated_at_once(site, is_interrupted):
    nodes = await started(site, backup=BACKUP)
    await site.cluster.kit.until("a backup", lambda: any(each.step for each in site.state.volumes.all()), 60)
    if is_interrupted:
        await site.fail_over(*nodes)
    else:
        await perform(site, error="the storage is away", listings={})
    await asyncio.sleep(60)
    assert bool((await details(site)).step) == is_interrupted


async def test_without_a_schedule_nothing_is_archived(site):
    primary, _ = await started(site)
    assert (await report(site, primary)).duty is api.Duty.DISCARD
    assert "no scheduled backups" in (await site.status()).archive_problem and not await alerts(site)


async def test_a_restore_waits_for_the_archive_and_begins_a_new_line_with_a_new_backup(site, pair):
    primary, _ = pair
    first = await site.status()
    with pytest.raises(Conflict, match="the archive begins at"):
        await restore(site, first.restorable_from_ns - NS_PER_S, dry_run=True)
    with pytest.raises(InvalidInput, match="not in the past"):
        await restore(site, now_ns(site) + 60 * NS_PER_S)
    await asyncio.sleep(5)
    moment_ns = now_ns(site)
    assert (await restore(site, moment_ns, dry_run=True)).is_awaited
    with pytest.raises(Conflict, match="reaches only until"):
        await restore(site, moment_ns)
    line = (await report(site, primary)).line
    await restore(site, moment_ns)
    assert (await details(site)).operation.replay_until_ns == moment_ns
    site.doing.clear()
    await perform(site)
    assert await is_founded_anew(site, primary) and not (await site.status()).restorable_from_ns
    await base_backup(site)
    assert (await report(site, primary, start=50, end=200)).line != line
    status = await site.status()
    assert status.restorable_from_ns > moment_ns
    assert (first.earlier_from_ns, status.earlier_from_ns) == (0, first.restorable_from_ns)
    assert not (await restore(site, moment_ns, dry_run=True)).is_awaited


@pytest.mark.parametrize("has_new_line", [False, True])
async def test_only_the_present_line_is_trusted_to_be_whole_without_a_later_write(site, pair, has_new_line):
    primary, _ = pair
    moment_ns = now_ns(site)
    await report(site, primary)
    if has_new_line:
        await restore(site, moment_ns)
        site.doing.clear()
        await perform(site)
        assert await is_founded_anew(site, primary)
        await base_backup(site)
    await restore(site, moment_ns)
    assert (await details(site)).operation.needs_later_write == has_new_line


async def test_a_stall_and_its_gap_are_alerts_until_a_new_backup(site, pair):
    primary, _ = pair
    await report(site, primary, error="the storage is away", through_ns=0)
    await asyncio.sleep(5)
    assert "the storage is away. Check the backup target" in (await alerts(site))[0]
    assert (await site.status()).is_archive_failing
    await report(site, primary, start=300, end=400)
    await asyncio.sleep(5)
    assert "has a gap" in (await alerts(site))[0] and not (await site.status()).restorable_from_ns
    site.log_end = 400
    await base_backup(site)
    status = await site.status()
    assert not await alerts(site) and status.restorable_from_ns and not status.is_archive_failing


async def test_a_failover_continues_the_archive_unless_it_was_forced(site, pair):
    old, new = pair
    before = await site.status()
    await site.fail_over(old, new)
    line = (await report(site, new, start=150, end=300)).line
    assert (await site.status()).restorable_from_ns == before.restorable_from_ns
    site.doing = {old: Activity.WAITING}
    await asyncio.sleep(LEASE_S + 2)
    await site.cluster.call(api.DATABASE_HANDOVER, job_id="shop", force=True)
    assert not (await site.ask(old, Acquire())).is_refused
    assert (await report(site, old)).line != line and not (await site.status()).restorable_from_ns


async def test_a_lost_database_returns_with_all_of_its_log(site, pair):
    site.doing.clear()
    for node in pair:
        await site.lose(node)
    await site.cluster.call(api.VOLUME_RESTORE, id=DATA, force=True)
    assert (await details(site)).operation.replay_until_ns == LATEST_NS


async def test_a_database_is_no_copy_of_itself(site, pair):
    with pytest.raises(InvalidInput, match="cannot replace itself"):
        await site.cluster.call(api.DATABASE_COPY, job_id="shop", source_job_id="shop")


async def test_the_log_is_kept_from_the_last_backup_before_the_past_week(site, pair):
    primary, _ = pair
    first_ns = (await site.status()).restorable_from_ns
    clock = site.cluster.kit.server.context.clock
    wall_ns = clock.wall_ns
    clock.wall_ns = lambda: wall_ns() + 30 * DAY_NS
    assert first_ns - DAY_NS < (await report(site, primary)).kept_from_ns < first_ns
