"""What a client sees when it uploads."""

import errno
import functools
import io
import json
import os
import random
import stat
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.uploads import transfer
from daemon.model.errors import InvalidInput, NotFound, Unavailable
from daemon.model.storage.upload import Blob, digest_of
from daemon.rpc.pieces import pack
from tests.support.uploadkit import blob_of, fill_disks, image_of, noise, push

MB = 1 << 20


class Pipe(io.RawIOBase):
    """Cannot seek, and returns little at a time."""

    def __init__(self, content):
        self._content = io.BytesIO(content)

    def read(self, count=-1):
        return self._content.read(min(count, 50_000))


def test_an_image_is_stored_and_found_by_id_name_and_prefix(servers):
    session = servers.start().session()
    upload = push(session, b"base", b"", b"code")
    for wanted in (upload.id, "shop:1", upload.id[:8]):
        assert transfer.find(session, wanted) == upload
    with pytest.raises(NotFound, match="encamp image list"):
        transfer.find(session, "shop:2")
    for path in servers.files():
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700


def test_only_missing_layers_travel_and_they_are_compressed(servers):
    session = servers.start().session()
    base = noise(3 * MB)
    push(session, base, b"one")
    servers.sent_bytes = 0
    push(session, base, b"two" * MB)
    assert servers.sent_bytes < 10_000


def test_a_survey_tells_the_sizes_that_the_client_does_not_know(servers):
    session = servers.start().session()
    push(session, b"base")
    known, new = blob_of(b"base"), blob_of(b"new")
    answer = transfer.survey(session, [replace(known, size=0), new])
    assert answer == ((new,), {known.digest: known})


def test_the_same_content_keeps_its_id_and_a_name_stands_for_the_newest(servers):
    session = servers.start().session()
    first = push(session, b"one", name="shop:1")
    assert push(session, b"one", name="shop:latest").id == first.id
    second = push(session, b"two", name="shop:latest")
    assert transfer.find(session, "shop:latest").id == second.id != first.id
    assert transfer.find(session, "shop:1").id == first.id
    push(session, b"one", name="shop:latest")
    assert transfer.find(session, "shop:latest").id == first.id


@pytest.mark.parametrize("reopen", [io.BytesIO, Pipe])
def test_a_cut_stream_stores_nothing_and_is_resumed_after_a_restart(servers, reopen):
    session = servers.start().session()
    layer = noise(6 * MB)
    upload, contents = image_of(layer)
    with pytest.raises(InvalidInput, match="was cut off"):
        transfer.send(session, blob_of(layer), reopen(layer[: 5 * MB]))
    with pytest.raises(NotFound) as refusal:
        transfer.commit(session, upload)
    assert set(transfer.lost_digests(refusal.value)) == {blob.digest for blob in contents}
    assert servers.listed().uploads == ()
    servers.run(servers.leader.restart())
    assert transfer.send(session, blob_of(layer), reopen(layer)) < 4 * MB
    assert servers.holders(blob_of(layer)) == ["a"]


def test_wrong_bytes_of_an_earlier_attempt_are_replaced(servers):
    session = servers.start().session()
    layer = noise(2 * MB)
    with pytest.raises(InvalidInput, match="was cut off"):
        transfer.send(session, blob_of(layer), io.BytesIO(noise(MB, seed=1)))
    transfer.send(session, blob_of(layer), io.BytesIO(layer))
    assert servers.holders(blob_of(layer)) == ["a"]


def test_a_wrong_digest_stores_nothing(servers):
    session = servers.start(3).session()
    with pytest.raises(InvalidInput) as refusal:
        transfer.send(session, blob_of(noise(MB)), io.BytesIO(noise(MB, seed=1)))
    assert refusal.value.details["reason"] == "wrong_digest"
    servers.until("no files", lambda: not servers.files())
    assert servers.listed().usage[0].used_bytes == 0


def test_a_wrong_size_in_a_manifest_is_refused_and_harms_no_blob(servers):
    session = servers.start().session()
    upload = push(session, b"layer")
    variant = upload.variants[0]
    smaller = replace(variant, layers=(replace(variant.layers[0], size=1),))
    with pytest.raises(InvalidInput, match="has 5 bytes, not 1"):
        transfer.commit(session, replace(upload, variants=(smaller,)))
    with pytest.raises(InvalidInput, match="has 5 bytes, not 1"):
        transfer.send(session, smaller.layers[0], io.BytesIO(b"l"))
    assert servers.holders(variant.layers[0]) == ["a"]


@pytest.mark.parametrize(
    "piece",
    [
        api.Piece(blob=blob_of(b"small"), data=pack(bytes(64 * MB))),
        api.Piece(blob=replace(blob_of(b"large"), size=1 << 30), data=pack(bytes(64 * MB))),
        api.Piece(blob=blob_of(b"small"), data=b"not zstd"),
        api.Piece(blob=blob_of(b"small"), offset=-1, data=pack(b"small")),
        api.Piece(blob=Blob(digest="sha256:../../raft.db", size=1), data=pack(b"x")),
    ],
)
def test_a_bad_piece_is_refused(servers, piece):
    with pytest.raises(InvalidInput):
        servers.start().session().call(api.UPLOAD_WRITE, pieces=(piece,))
    assert not servers.files()


@pytest.mark.parametrize(
    "config",
    [
        '{"rootfs": {"diff_ids": ["OTHER"]}}',
        '{"rootfs": {"diff_ids": ["OWN", "OTHER"]}}',
        '{"rootfs": {"diff_ids": ["OWN"]}, "RootFS": {"diff_ids": ["OTHER"]}}',
        '{"rootfs": {"diff_ids": ["OWN"], "DIFF_IDS": ["OTHER"]}}',
        '{"rootfs": {"diff_ids": ["OTHER"], "diff_ids": ["OWN"]}}',
        "[" * 100_000,
        "{}",
    ],
    ids=range(7),
)
def test_a_config_must_list_exactly_the_layers(servers, config):
    session = servers.start().session()
    upload = push(session, b"own")
    for word, content in (("OWN", b"own"), ("OTHER", b"other")):
        config = config.replace(f'"{word}"', json.dumps(blob_of(content).digest))
    transfer.send(session, blob_of(config.encode()), io.BytesIO(config.encode()))
    variant = replace(upload.variants[0], config=blob_of(config.encode()))
    with pytest.raises(InvalidInput, match="the config of the amd64 image"):
        transfer.commit(session, replace(upload, variants=(variant,)))


def test_the_limit_is_known_before_sending_and_counts_unfinished_blobs(servers):
    session = servers.start(limit_mb=4).session()
    push(session, noise(MB))
    unfinished = noise(2 * MB, seed=1)
    with pytest.raises(InvalidInput, match="was cut off"):
        transfer.send(session, blob_of(unfinished), io.BytesIO(unfinished[:-1]))
    usage = servers.listed().usage[0]
    assert usage.unfinished_bytes > MB
    assert usage.limit_bytes == 4 * MB
    other = noise(2 * MB, seed=2)
    with pytest.raises(InvalidInput, match=r"Unfinished uploads take .* `encamp image delete`"):
        transfer.survey(session, [blob_of(other)])
    with pytest.raises(InvalidInput) as refusal:
        transfer.send(session, blob_of(other), io.BytesIO(other))
    assert refusal.value.details["reason"] == "upload_limit"
    push(session, unfinished)


def test_a_deletion_frees_the_limit_at_once(servers):
    session = servers.start(limit_mb=3).session()
    push(session, noise(2 * MB))
    session.call(api.UPLOAD_DELETE, id="shop:1")
    push(session, noise(2 * MB, seed=1))


def test_another_namespace_learns_nothing(servers):
    servers.start().add_namespace("other")
    upload = push(servers.session(), b"secret")
    other = servers.session("other")
    assert transfer.survey(other, upload.blobs).missing == upload.blobs
    assert servers.listed("other").uploads == ()
    with pytest.raises(NotFound):
        transfer.find(other, upload.id)
    with pytest.raises(NotFound):
        transfer.commit(other, upload)
    with pytest.raises(NotFound):
        other.call(api.UPLOAD_DELETE, id=upload.id)


def test_a_new_namespace_inherits_nothing_from_a_deleted_one(servers):
    servers.start().add_namespace("team")
    upload = push(servers.session("team"), b"secret")
    servers.session().call(api.NAMESPACE_DELETE, name="team")
    servers.add_namespace("team")
    assert servers.listed("team").uploads == ()
    assert transfer.survey(servers.session("team"), upload.blobs).missing == upload.blobs
    servers.until("no files", lambda: not servers.files(), 300)


def test_the_room_of_the_log_is_not_used(servers, monkeypatch):
    session = servers.start().session()
    fill_disks(monkeypatch, {"a"})
    layer = noise(2 * MB)
    with pytest.raises(Unavailable, match="disk of server a has no room"):
        transfer.survey(session, [blob_of(layer)])
    with pytest.raises(Unavailable) as refusal:
        transfer.send(session, blob_of(layer), io.BytesIO(layer))
    assert refusal.value.details["reason"] == "disk_full"
    assert not servers.files()


def test_a_disk_that_fills_up_meanwhile_keeps_nothing(servers, monkeypatch):
    session = servers.start().session()
    real = os.fsync

    def fsync(descriptor):
        if os.readlink(f"/proc/self/fd/{descriptor}").endswith(".partial"):
            raise OSError(errno.ENOSPC, "No space left on device")
        real(descriptor)

    monkeypatch.setattr(os, "fsync", fsync)
    with pytest.raises(Unavailable, match="No space left"):
        transfer.send(session, blob_of(noise(MB)), io.BytesIO(noise(MB)))
    assert not servers.files()


def test_one_full_follower_is_tolerated_but_not_two(servers, monkeypatch):
    session = servers.start(3).session()
    one, two = (host.name for host in servers.followers)
    full = {one}
    fill_disks(monkeypatch, full)
    push(session, noise(2 * MB))
    full.add(two)
    with pytest.raises(Unavailable, match="has no room"):
        push(session, noise(2 * MB, seed=1))
    assert len(servers.listed().uploads) == 1


def test_a_full_leader_yields_only_if_a_majority_has_room(servers, monkeypatch):
    session = servers.start(3).session()
    first = servers.leader
    full = {first.name, servers.followers[0].name}
    fill_disks(monkeypatch, full)
    with pytest.raises(Unavailable, match="has no room"):
        push(session, noise(2 * MB))
    assert servers.leader is first
    full &= {first.name}
    push(session, noise(2 * MB))
    assert len(servers.listed().uploads) == 1


def test_pieces_that_overtake_each_other_are_stored_from_a_pipe(servers, monkeypatch):
    servers.start(1)
    content = random.Random(1).randbytes(9 << 20)
    blob = Blob(digest=digest_of(content), size=len(content))
    waiting = []

    def begin(method, request, **options):
        waiting.append(response := functools.cache(lambda: servers.call(method, request, **options)))

        def after_the_later_ones():
            while waiting:
                waiting.pop()()
            return response()

        return after_the_later_ones

    monkeypatch.setattr(servers, "begin", begin)
    transfer.send(servers.session(), blob, SimpleNamespace(read=io.BytesIO(content).read))
    assert servers.path(servers.leader, blob).read_bytes() == content
