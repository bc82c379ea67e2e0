"""What a server reads of an upload, with any input: pieces, and the config of an image."""

import json
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.model.errors import InvalidInput
from daemon.model.storage.upload import Blob, ImageVariant, check_config
from daemon.rpc.pieces import pack, unpack
from tests.support.banks import examples

_EDITS = st.lists(st.tuples(st.integers(0, 500), st.integers(0, 3), st.binary(max_size=4)), max_size=4)


def edited(data, edits):
    for at, removed, inserted in edits:
        at %= len(data) + 1
        data = data[:at] + inserted + data[at + removed :]
    return data


@settings(max_examples=examples(300, 50_000), deadline=None)
@given(content=st.binary(max_size=60), repeats=st.integers(1, 100), edits=_EDITS)
def test_a_damaged_piece_is_refused_or_stays_within_its_limit(content, repeats, edits):
    content *= repeats
    assert unpack(pack(content), len(content)) == content
    with suppress(InvalidInput):
        assert len(unpack(edited(pack(content), edits), len(content))) <= len(content)


@pytest.mark.parametrize("data", [b"", pack(b"abc")[:-1], pack(b"abc") * 2, pack(b"abcd")])
def test_a_piece_is_one_whole_frame(data):
    with pytest.raises(InvalidInput):
        unpack(data, 3)


@settings(max_examples=examples(300, 50_000), deadline=None)
@given(edits=_EDITS)
def test_a_config_is_refused_unless_it_lists_the_layers(edits):
    layer = Blob(digest="sha256:1", size=1)
    variant = ImageVariant(arch="amd64", content="", config=layer, layers=(layer,))
    config = edited(b'{"config": {"Env": ["A=\\u00e4"]}, "rootfs": {"diff_ids": ["sha256:1"]}}', edits)
    with suppress(InvalidInput):
        check_config(variant, config)
        assert json.loads(config)["rootfs"]["diff_ids"] == [layer.digest]
