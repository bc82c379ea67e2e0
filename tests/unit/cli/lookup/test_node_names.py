"""After a machine was replaced, two nodes have one name."""

from types import SimpleNamespace

import pytest

from daemon.cli.lookup import resolve
from daemon.model.errors import InvalidInput


def named_m2(*statuses):
    stubs = [
        SimpleNamespace(id=f"id{n}", name="m2", datacenter="dc1", status=each)
        for n, each in enumerate(statuses)
    ]
    return resolve.node(SimpleNamespace(nodes=lambda prefix="": [] if prefix else stubs), "m2").id


def test_a_name_means_the_one_node_that_is_not_down():
    assert named_m2("down", "ready", "down") == "id1"
    assert named_m2("down") == "id0"


@pytest.mark.parametrize("statuses", [("ready", "disconnected"), ("down", "down")])
def test_otherwise_it_is_ambiguous(statuses):
    with pytest.raises(InvalidInput, match="2 nodes are named"):
        named_m2(*statuses)
