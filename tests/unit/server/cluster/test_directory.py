"""One server is found where the list of all servers has it."""

from types import SimpleNamespace

import pytest

from daemon.model.server import ServerRecord
from daemon.server.cluster.directory import Directory
from daemon.server.cluster.gossip_pool import GossipPool
from daemon.server.cluster.member import tags_of
from daemon.server.config import ServerConfig
from gossip import Member, Status

ME = ServerRecord(id="me", rpc_address="10.0.0.9:4647")


class Gossips:
    """Members as `Gossip` returns them: one moved, one died, and this server itself."""

    def __init__(self, known):
        self._known = {
            record.id: Member(
                name=record.id, host="10.0.0.1", port=4648, tags=tags_of(record, "c"), status=status
            )
            for record, status in known
        }

    def members(self):
        return tuple(self._known.values())

    def member(self, name):
        return self._known.get(name)


def server_at(name, place):
    return ServerRecord(id=name, rpc_address=f"10.0.{place}.1:4647")


def make_directory(*, gossips):
    """The directory of a server that heard of others in three ways."""
    pool = GossipPool(None, None, None, ME, tuple, None)
    if gossips:
        pool._gossip = Gossips(
            [(ME, Status.ALIVE), (server_at("moved", 3), Status.ALIVE), (server_at("dead", 3), Status.FAILED)]
        )
    directory = Directory(ServerConfig(data_dir=None), None, lambda: False)
    directory.pool = pool
    directory.bootstrap = SimpleNamespace(
        known={name: server_at(name, 1) for name in ("met", "stored", "moved", "dead")}
    )
    stored = {name: server_at(name, 2) for name in ("stored", "moved", "dead", "me")}
    directory.log = SimpleNamespace(state=SimpleNamespace(servers=stored.values, server=stored.get))
    return directory


@pytest.mark.parametrize("gossips", [True, False])
@pytest.mark.parametrize("name", ["met", "stored", "moved", "dead", "me", "unknown", ""])
def test_a_single_server_is_the_one_of_the_list(name, gossips):
    directory = make_directory(gossips=gossips)
    assert directory._one(name) == directory.all().get(name)


def test_where_a_server_gossips_now_counts_more_than_what_is_stored():
    directory = make_directory(gossips=True)
    places = {name: directory._one(name).rpc_address for name in ("met", "stored", "moved", "dead")}
    assert places == {
        "met": "10.0.1.1:4647", "stored": "10.0.2.1:4647", "moved": "10.0.3.1:4647", "dead": "10.0.2.1:4647"
    }  # fmt: skip
