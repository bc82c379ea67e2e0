"""`volume restore -lost` replaces no data of a machine that is only rebooting, and overlooks no newer copy."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.private_network import NETWORK_STATUS, NetworkNodeStatus, NetworkStatusResponse
from daemon.model.errors import Conflict, NotFound
from daemon.model.networking.private_network import PairState, PairStatus
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.snapshots import BackupWriter
from daemon.model.storage.volume import RESTORE, DynamicVolume, VolumeOperation

VOLUME = DynamicVolume(id="a" * 36, name="pg", node_id="n", backup=BackupPolicy(target="offsite"))
LOST = api.VolumeSummary(volume=VOLUME, node_name="m1", is_lost=True)


@pytest.mark.parametrize(
    ("at_first", "at_its_turn", "why"),
    [
        (replace(LOST, is_shut_down=True), LOST, "may only be rebooting"),
        (LOST, replace(LOST, is_lost=False), "is up again"),
    ],
)
def test_the_volume_of_a_rebooting_node_is_left_alone(agent, encamp, at_first, at_its_turn, why):
    def summaries(request):
        summary = at_its_turn if agent.called(api.VOLUME_GET) else at_first
        return api.VolumeSummariesResponse(summaries=(summary,))

    agent.on(api.VOLUME_SUMMARIES, summaries)
    agent.on(api.REPOSITORY_LIST, lambda request: api.RepositoryListResponse(writer=BackupWriter(id="ours")))
    agent.on(api.VOLUME_GET, lambda request: api.VolumeResponse(volume=VOLUME))
    result = encamp("volume", "restore", "-lost", "-force")
    assert result.code == 1 and why in result.err
    assert not agent.called(api.VOLUME_RESTORE)


@pytest.mark.parametrize("backup", [VOLUME.backup, None])
def test_a_node_that_responds_in_its_tunnels_keeps_its_data(agent, encamp, backup):
    summary = replace(LOST, volume=replace(VOLUME, backup=backup))
    peer = NetworkNodeStatus(
        node_id="o", name="m2", pairs=(PairStatus(peer_id="n", state=PairState.CONNECTED),)
    )
    agent.on(api.VOLUME_SUMMARIES, lambda request: api.VolumeSummariesResponse(summaries=(summary,)))
    agent.on(api.REPOSITORY_LIST, lambda request: api.RepositoryListResponse(writer=BackupWriter(id="ours")))
    agent.on(api.VOLUME_GET, lambda request: api.VolumeResponse(volume=VOLUME))
    agent.on(NETWORK_STATUS, NetworkStatusResponse(is_enabled=True, nodes=(peer,)))
    result = encamp("volume", "restore", "-lost", "-force")
    assert result.code == 1 and "m1 is running" in result.err and "delete" not in result.err
    assert not agent.called(api.VOLUME_RESTORE)


@pytest.mark.parametrize(
    ("moved_ns", "is_copy_lost", "restores"), [(9, False, False), (9, True, True), (3, False, True)]
)
def test_a_newer_copy_that_cannot_be_taken_holds_back_the_whole_set(
    agent, encamp, moved_ns, is_copy_lost, restores
):
    copy = replace(VOLUME, id="c" * 36, name="pg.replaced", copy_of="pg", node_id="o", moved_ns=moved_ns)
    wal = replace(VOLUME, id="b" * 36, name="wal")
    summaries = (
        replace(LOST, last_backup_ns=5),
        replace(LOST, volume=wal, last_backup_ns=5),
        api.VolumeSummary(volume=copy, node_name="m2", is_lost=is_copy_lost),
    )
    agent.on(api.VOLUME_SUMMARIES, lambda request: api.VolumeSummariesResponse(summaries=summaries))
    agent.on(api.REPOSITORY_LIST, lambda request: api.RepositoryListResponse(writer=BackupWriter(id="ours")))
    restored = replace(VOLUME, operation=VolumeOperation(id="1", kind=RESTORE))
    agent.on(api.VOLUME_GET, lambda request: api.VolumeResponse(volume=restored, backed_up_with=("wal",)))
    from_backups = []

    def restore(request):
        if request.from_copies:
            raise Conflict("wal has no copy")
        from_backups.append(request.id)
        return api.Empty()

    agent.on(api.VOLUME_RESTORE, restore)
    result = encamp("volume", "restore", "-lost", "-force", "-detach")
    assert bool(from_backups) == restores, result.err
    assert ("the copy cccccccc on m2" in result.err) != restores
    assert ('volume "wal" was not restored' in result.err) != restores


@pytest.mark.parametrize("words", [("-job", "db"), ("-lost", "-force")])
@pytest.mark.parametrize(
    ("facts", "is_left_out"),
    [
        ({"former_writers": ("db",)}, True),
        ({}, False),
        ({"former_writers": ("db",), "snapshots": 1}, False),
        ({"former_writers": ("db",), "jobs": ("db", "other")}, False),
    ],
)
def test_only_an_unused_volume_without_a_snapshot_is_left_out(agent, encamp, words, facts, is_left_out):
    used = replace(LOST, jobs=("db",), writers=("db",))
    old = replace(used, volume=replace(VOLUME, id="b" * 36, name="old"), **facts)
    restored = replace(VOLUME, operation=VolumeOperation(id="1", kind=RESTORE))

    def restore(request):
        if request.id == old.volume.id:
            raise NotFound('volume "old" has no backups')
        return api.Empty()

    agent.on(api.VOLUME_SUMMARIES, lambda request: api.VolumeSummariesResponse(summaries=(used, old)))
    agent.on(api.REPOSITORY_LIST, lambda request: api.RepositoryListResponse(writer=BackupWriter(id="ours")))
    agent.on(
        api.VOLUME_GET, lambda query: api.VolumeResponse(volume=old.volume if "b" in query.id else restored)
    )
    agent.on(api.VOLUME_RESTORE, restore)
    result = encamp("volume", "restore", "-detach", *words)
    assert result.code == (0 if is_left_out else 1), result.err
    assert ("are left out: old" in result.err) == is_left_out


@pytest.mark.parametrize("words", [["pg"], ["-job", "db"], ["-path", "row", "pg"]])
def test_an_empty_snapshot_is_not_the_newest(agent, encamp, words):
    result = encamp("volume", "restore", "-snapshot", "", *words)
    assert result.code == 1 and "-snapshot is empty" in result.err
    assert not agent.called(api.VOLUME_RESTORE)


def test_a_volume_without_backups_is_given_up_or_excluded(agent, encamp):
    def restore(request):
        raise NotFound('volume "pg" has no snapshot to restore')

    agent.on(api.VOLUME_SUMMARIES, lambda request: api.VolumeSummariesResponse(summaries=(LOST,)))
    agent.on(api.REPOSITORY_LIST, lambda request: api.RepositoryListResponse(writer=BackupWriter(id="ours")))
    agent.on(api.VOLUME_GET, lambda request: api.VolumeResponse(volume=VOLUME))
    agent.on(api.VOLUME_RESTORE, restore)
    words = ("volume", "restore", "-lost", "-force")
    result = encamp(*words)
    assert result.code == 1 and "volume delete -namespace default -force aaaaaaaa" in result.err
    assert encamp(*words, "-exclude", "pg").code == 0
    assert "these are not: typo" in encamp(*words, "-exclude", "typo").err


@pytest.mark.parametrize("verb", ["backup", "restore"])
def test_a_job_that_does_not_exist_is_called_so(agent, encamp, verb):
    def get(request):
        raise NotFound("job not found")

    agent.on(api.VOLUME_SUMMARIES, api.VolumeSummariesResponse())
    agent.on(api.JOB_GET, get)
    assert "there is no job 'typo'" in encamp("volume", verb, "-job", "typo").err


@pytest.mark.parametrize("is_lost", [True, False])
def test_a_release_promises_no_start_without_a_volume(agent, encamp, is_lost):
    agent.on(api.VOLUME_SUMMARIES, api.VolumeSummariesResponse(summaries=(replace(LOST, is_lost=is_lost),)))
    agent.on(api.VOLUME_RELEASE, api.Empty())
    assert ("`encamp job why db`" in encamp("volume", "release", "db", "pg").out) == is_lost
