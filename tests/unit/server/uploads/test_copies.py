"""Blobs on several servers, and the nodes that read them."""

import io

import pytest

from daemon.api import catalog as api
from daemon.cli.uploads import transfer
from daemon.model.errors import Conflict, Unavailable
from daemon.node.uploads.reader import UploadUnreadable
from tests.support.serverkit import make_job
from tests.support.uploadkit import blob_of, fill_disks, job_with, noise, push

MB = 1 << 20
LAYER = noise(5 * MB + 17)
BLOB = blob_of(LAYER)


def test_success_means_a_majority_and_a_returning_server_catches_up(servers):
    session = servers.start(3).session()
    absent = servers.followers[-1]
    absent.is_cut = True
    push(session, LAYER)
    assert len(servers.holders(BLOB)) == 2
    absent.is_cut = False
    servers.until("the third copy", lambda: servers.path(absent, BLOB).exists())
    assert len(servers.holders(BLOB)) == 3


def test_a_frozen_follower_does_not_slow_an_upload(servers):
    session = servers.start(3).session()
    servers.followers[-1].is_frozen = True
    began_s = servers.loop.time()
    push(session, LAYER)
    assert servers.loop.time() - began_s < 2


def test_no_manifest_is_written_while_only_the_leader_has_the_blobs(servers):
    servers.start(3)
    for follower in servers.followers:
        # the log still reaches them
        follower.is_frozen = True
    with pytest.raises(Unavailable, match="must be on 2 of the 3 servers"):
        push(servers.session(), b"layer")
    assert servers.listed().uploads == ()


def test_a_follower_that_missed_the_pieces_fetches_them_for_the_commit(servers):
    session = servers.start(3).session()
    for follower in servers.followers:
        follower.is_frozen = True
    transfer.send(session, BLOB, io.BytesIO(LAYER))
    servers.sleep(40)
    servers.followers[0].is_frozen = False
    push(session, LAYER)
    assert len(servers.holders(BLOB)) == 2


@pytest.mark.parametrize("has_lagged", [False, True])
def test_an_upload_continues_inside_a_blob_with_a_new_leader(servers, has_lagged):
    session = servers.start(3).session()
    old = servers.leader
    heir = servers.followers[0]
    heir.is_frozen = has_lagged

    def change_leader(method, request):
        if method is api.UPLOAD_WRITE and request.pieces[0].offset > 3 * MB and not old.is_cut:
            old.log.transfer(heir.id)
            servers.until("the heir to lead", lambda: heir.leads)
            heir.is_frozen = False
            old.is_cut = True

    servers.before_call = change_leader
    push(session, LAYER)
    assert old.is_cut
    assert servers.sent_bytes < 6 * MB
    assert len(servers.holders(BLOB)) == 2


def test_an_upload_outlasts_the_loss_of_the_leader(servers):
    session = servers.start(3).session()
    old = servers.leader

    def lose_leader(method, request):
        old.is_cut = old.is_cut or (method is api.UPLOAD_WRITE and request.pieces[0].offset > MB)

    servers.before_call = lose_leader
    push(session, LAYER)
    assert len(servers.holders(BLOB)) == 2


def test_a_new_server_gets_the_blobs_after_a_snapshot(servers):
    push(servers.start().session(), LAYER)
    servers.run(servers.leader.log.snapshot())
    new = servers.add("b", retry_join=("a",), bootstrap_expect=0)
    servers.until("a copy", lambda: servers.path(new, BLOB).exists())
    assert servers.holders(BLOB) == ["a", "b"]


@pytest.mark.parametrize("content", [None, b"short", bytes(len(LAYER))], ids=["missing", "cut", "flipped"])
def test_a_server_replaces_a_missing_or_damaged_file(servers, content):
    push(servers.start(3).session(), LAYER)
    victim = servers.followers[0]
    path = servers.until(
        "its copy", lambda: servers.path(victim, BLOB).exists() and servers.path(victim, BLOB)
    )
    path.unlink()
    if content is not None:
        path.write_bytes(content)
    servers.run(victim.restart())
    servers.sleep(30)
    assert len(servers.holders(BLOB)) == 3


def test_a_blob_that_no_server_has_is_listed_and_a_new_upload_heals_it(servers):
    session = servers.start(3).session()
    push(session, LAYER)
    servers.sleep(5)
    for host in servers.hosts:
        servers.path(host, BLOB).unlink()
    servers.sleep(70)
    assert servers.listed().uploads[0].is_incomplete
    push(session, LAYER)
    servers.sleep(1)
    assert not servers.listed().uploads[0].is_incomplete


def test_a_node_reads_through_a_server_that_lacks_the_blob_and_changes_its_server(servers):
    upload = push(servers.start(3).session(), LAYER)
    node = servers.add_node()
    alloc = servers.place(job_with(upload))
    first, second = servers.followers
    servers.path(first, BLOB).unlink()
    asked = []

    def server():
        asked.append(first if len(asked) < 4 else second)
        if len(asked) == 4:
            first.is_cut = True
            raise Unavailable("the connection was lost")
        return asked[-1]

    reader = servers.reader(node, server)
    assert servers.run(reader.manifest(alloc, upload.id)).variants == upload.variants
    assert servers.read(reader, alloc, upload, BLOB) == LAYER


def test_a_node_notices_a_damaged_copy_and_gets_a_sound_one_next(servers):
    upload = push(servers.start(3).session(), LAYER)
    node = servers.add_node()
    alloc = servers.place(job_with(upload))
    servers.sleep(130)
    victim = servers.followers[0]
    servers.path(victim, BLOB).write_bytes(bytes(len(LAYER)))
    reader = servers.reader(node, lambda: victim)
    with pytest.raises(UploadUnreadable, match="damaged") as failure:
        servers.read(reader, alloc, upload, BLOB)
    assert failure.value.is_recoverable
    assert servers.read(reader, alloc, upload, BLOB) == LAYER
    servers.sleep(1)
    assert len(servers.holders(BLOB)) == 3


def test_a_node_gets_only_what_its_allocations_need(servers):
    servers.start().add_namespace("other")
    session = servers.session()
    own = push(session, b"own")
    of_other_job = push(session, b"theirs", job_id="billing")
    of_other_namespace = push(servers.session("other"), b"foreign", job_id="web")
    node = servers.add_node()
    alloc = servers.place(job_with(own))
    stranger = servers.add_node("n2")
    for asker, upload, content in (
        (node, of_other_job, b"theirs"),
        (node, of_other_namespace, b"foreign"),
        (node, own, b"theirs"),
        (stranger, own, b"own"),
    ):
        with pytest.raises(UploadUnreadable) as failure:
            servers.read(servers.reader(asker), alloc, upload, blob_of(content))
        assert not failure.value.is_recoverable


def test_nodes_fetch_ahead_for_each_job_that_the_content_was_uploaded_for(servers):
    session = servers.start().session()
    node = servers.add_node()
    allocs = [servers.place(make_job(job_id)) for job_id in ("web", "worker")]
    for job_id in ("web", "worker"):
        upload = push(session, b"next", job_id=job_id)
    for alloc in allocs:
        assert servers.read(servers.reader(node), alloc, upload, blob_of(b"next")) == b"next"


def test_a_server_is_not_removed_before_the_others_have_its_blobs(servers, monkeypatch):
    session = servers.start(3).session()
    leaving, staying = servers.followers
    with monkeypatch.context() as patch:
        fill_disks(patch, {staying.name})
        push(session, LAYER)
        with pytest.raises(Conflict, match=f"{staying.name} has yet to copy 5.0 MiB"):
            session.call(api.MACHINE_REMOVE, id=leaving.name)
        servers.sleep(1)
        assert "has no room" in staying.server.blobs.running.keeper.problem()
    servers.sleep(15)
    session.call(api.MACHINE_REMOVE, id=leaving.name)
