"""The tag in which a snapshot records a job's version."""

from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.model.base import decode, encode
from daemon.model.storage.snapshots import Release, Snapshot
from tests.support.banks import examples

NAMES = st.text(min_size=1, max_size=40)


@settings(max_examples=examples(100, 5000))
@given(NAMES, st.integers(0, 2**40), st.integers(0, 2**20), st.lists(NAMES, max_size=5))
def test_a_release_returns_from_its_tag(job_id, create_index, version, images):
    release = Release(job_id=job_id, create_index=create_index, version=version, images=tuple(images))
    assert "," not in release.tag
    assert Snapshot.tagged("id", 1, ["paused", release.tag]).releases == (release,)


@settings(max_examples=examples(100, 5000))
@given(st.lists(st.text("0123456789+%=²ab\n", max_size=400).map("job={}".format), max_size=12))
def test_any_tags_give_a_snapshot_that_the_servers_accept(tags):
    snapshot = Snapshot.tagged("id", 1, tags)
    assert decode(encode(snapshot), Snapshot) == snapshot
