"""How long uploads and their blobs stay."""

import io

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.uploads import transfer
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import VolumeRequest
from daemon.model.storage.volume import DynamicVolume
from daemon.model.write import WriteId
from daemon.server.controllers.volumes.repositories import Repositories, repository_of
from daemon.state.commands import BackupRepositoryUpdate, JobRegister, UploadsCollect
from tests.support.serverkit import make_job
from tests.support.uploadkit import DAY_S, blob_of, image_of, job_with, noise, push


def ids(servers):
    return {stub.id for stub in servers.listed().uploads}


def test_a_cluster_without_uploads_starts_nothing_for_them(servers):
    servers.start().submit(make_job())
    assert servers.leader.server.blobs.running is None
    assert not list(servers.directory.glob("*/uploads"))


def test_an_unused_upload_expires_but_not_the_layers_that_it_shares(servers):
    session = servers.start().session()
    old = push(session, b"base", b"old")
    current = push(session, b"base", b"current")
    servers.submit(job_with(current))
    servers.sleep(DAY_S - 10)
    assert ids(servers) == {old.id, current.id}
    servers.sleep(DAY_S)
    assert ids(servers) == {current.id}
    assert servers.files() == sorted(servers.path(servers.leader, blob) for blob in current.blobs)


def test_uploading_again_renews_the_grace(servers):
    session = servers.start().session()
    upload = push(session, b"layer")
    servers.sleep(DAY_S - 10)
    push(session, b"layer")
    servers.sleep(DAY_S - 10)
    assert ids(servers) == {upload.id}


def test_an_old_version_keeps_its_upload_and_the_grace_begins_at_the_purge(servers):
    session = servers.start().session()
    upload = push(session, b"layer")
    servers.submit(job_with(upload))
    servers.submit(make_job())
    servers.sleep(DAY_S + 40)
    with pytest.raises(Conflict, match="these jobs: web"):
        session.call(api.UPLOAD_DELETE, id="shop:1")
    session.call(api.JOB_DEREGISTER, id="web", purge=True)
    servers.sleep(DAY_S - 10)
    assert ids(servers) == {upload.id}
    servers.sleep(60)
    assert not ids(servers)


def test_a_deletion_that_arrives_twice_spares_the_earlier_upload_of_that_name(servers):
    session = servers.start().session()
    earlier = push(session, b"one")
    push(session, b"two")
    request = api.IdWrite(id="shop:1", write_id=WriteId(writer="laptop", number=1))
    assert servers.call(api.UPLOAD_DELETE, request) == servers.call(api.UPLOAD_DELETE, request)
    assert ids(servers) == {earlier.id}


def test_abandoned_blobs_expire(servers):
    session = servers.start().session()
    layer = noise(1 << 20)
    transfer.send(session, blob_of(b"whole"), io.BytesIO(b"whole"))
    with pytest.raises(InvalidInput):
        transfer.send(session, blob_of(layer), io.BytesIO(layer[:-1]))
    servers.sleep(DAY_S - 10)
    assert len(servers.files()) == 2
    servers.sleep(80)
    assert not servers.files()
    assert servers.listed().usage[0].used_bytes == 0


def test_a_blob_that_a_client_was_promised_outlasts_its_manifest(servers):
    session = servers.start().session()
    push(session, b"base")
    upload, contents = image_of(b"base", b"new")
    missing = transfer.survey(session, contents).missing
    session.call(api.UPLOAD_DELETE, id="shop:1")
    servers.sleep(DAY_S - 10)
    for blob in missing:
        transfer.send(session, blob, io.BytesIO(contents[blob]))
    transfer.commit(session, upload)


@pytest.mark.thorough
def test_a_server_that_is_cut_off_removes_nothing(servers):
    session = servers.start(3).session()
    absent = servers.followers[-1]
    transfer.send(session, blob_of(b"layer"), io.BytesIO(b"layer"))
    servers.sleep(1)
    absent.is_cut = True
    push(session, b"layer")
    servers.sleep(DAY_S + 70)
    assert absent.name in servers.holders(blob_of(b"layer"))


@pytest.mark.parametrize("operation", [api.JOB_REGISTER, api.JOB_PLAN])
def test_a_job_cannot_name_the_upload_of_another_namespace(servers, operation):
    servers.start().add_namespace("other")
    upload = push(servers.session(), b"layer")
    with pytest.raises(InvalidInput, match=r"namespace 'other' has no upload .* `encamp image push`"):
        servers.session("other").call(operation, job=replace(job_with(upload), namespace="other"))


def test_a_submission_that_a_deletion_overtakes_is_refused(servers):
    session = servers.start().session()
    upload = push(session, b"layer")
    admitted = JobRegister(time_ns=0, job=job_with(upload))
    session.call(api.UPLOAD_DELETE, id=upload.id)
    with pytest.raises(InvalidInput, match="has no upload"):
        servers.run(servers.leader.server.propose(admitted))
    with pytest.raises(NotFound):
        session.call(api.JOB_GET, id="web")


def test_a_collection_that_a_submission_overtakes_removes_nothing(servers):
    upload = push(servers.start().session(), b"layer")
    due = UploadsCollect(time_ns=upload.modify_time_ns + 2 * DAY_S * 10**9)
    servers.submit(job_with(upload))
    servers.run(servers.leader.server.propose(due))
    assert ids(servers) == {upload.id}


async def restore(host, pieces):
    async with host.stream(api.SNAPSHOT_RESTORE, api.SnapshotRestoreRequest()) as stream:
        for piece in pieces:
            await stream.send(piece)
        stream.end()
        await stream.recv()


def test_a_snapshot_of_a_volume_keeps_the_upload_of_its_time(servers):
    session = servers.start().session()
    server = servers.leader.server
    volume = DynamicVolume(id="v" * 36, name="pg", node_id=servers.add_node().id)
    server.context.state.table("volumes").put(volume.key, volume)
    repositories = Repositories(server.context, server.tokens)
    key = servers.run(repositories.ensure(repository_of(volume, "nas"))).key

    def release(content):
        upload = push(session, content)
        servers.submit(job_with(upload, group={"volumes": {"pg": VolumeRequest(name="pg", source="pg")}}))
        servers.sleep(1)
        return upload

    def list_snapshots(snapshots):
        servers.run(server.propose(BackupRepositoryUpdate(time_ns=0, key=key, snapshots=snapshots)))

    saved = list(server.context.state.snapshot().pieces())
    release(b"before")
    backed_up = release(b"during")
    taken_ns = server.context.state.time_ns + 1
    release(b"after")
    list_snapshots({"1a2b3c4d": taken_ns})
    session.call(api.JOB_DEREGISTER, id="web", purge=True)
    servers.sleep(DAY_S + 60)
    assert ids(servers) == {backed_up.id}
    with pytest.raises(Conflict, match=r"kept for the snapshots in nas/default\.pg"):
        session.call(api.UPLOAD_DELETE, id=backed_up.id)
    servers.run(restore(servers.leader, saved))
    assert ids(servers) == {backed_up.id}
    list_snapshots({})
    servers.sleep(DAY_S + 60)
    assert not ids(servers)
