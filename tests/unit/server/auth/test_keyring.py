"""Who a key is for the servers: enrolment, identity, revocation, over real encrypted connections."""

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from daemon.agent.keys import AgentKeys, enroller
from daemon.api import catalog as api
from daemon.model.base import decode
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.rpc.address import Address, parse_address
from daemon.rpc.client import Client
from daemon.rpc.cluster_key import ClusterSecrets, derive, new_cluster_key
from daemon.rpc.keys import join_proof
from daemon.rpc.transport.curve import Credentials, public_key
from daemon.rpc.transport.listener import Listener
from tests.support.requests import least_request
from tests.support.serverkit import Kit, make_node

pytestmark = pytest.mark.real_time


class Guarded(Kit):
    """A server behind an encrypted listener."""

    address: Address

    def guard(self, cluster: ClusterSecrets) -> Listener:
        keyring = self.server.keyring
        listener = Listener(self.dispatcher, credentials=cluster.credentials, identify=keyring.identify)
        keyring.use(cluster, listener.review)
        return listener


def own_key(cluster: ClusterSecrets, joins: tuple[bytes, ...] | None = None) -> AgentKeys:
    secret = secrets.token_bytes(32)
    credentials = Credentials(secret=secret, public=public_key(secret), servers=cluster.credentials.servers)
    return AgentKeys(credentials=credentials, joins=cluster.joins if joins is None else joins)


@pytest.fixture
async def cluster() -> ClusterSecrets:
    return derive((new_cluster_key(),))


@pytest.fixture
async def kit(cluster: ClusterSecrets) -> AsyncIterator[Guarded]:
    kit = Guarded()
    await kit.start()
    listener = kit.guard(cluster)
    kit.address = parse_address(await listener.start(parse_address("127.0.0.1:0")))
    yield kit
    await listener.close()
    await kit.close()


@asynccontextmanager
async def node(kit: Guarded, keys: AgentKeys, node_id: str) -> AsyncIterator[Client]:
    client = Client(kit.address, credentials=keys.credentials, greet=enroller(lambda: keys, node_id, "n"))
    await client.start()
    yield client
    await client.close()


@asynccontextmanager
async def plain(kit: Guarded, credentials: Credentials) -> AsyncIterator[Client]:
    client = Client(kit.address, credentials=credentials)
    await client.start()
    yield client
    await client.close()


async def test_a_node_enrols_and_speaks_for_itself_alone(kit: Guarded, cluster: ClusterSecrets) -> None:
    mine, other = make_node("n1"), make_node("n2")
    async with node(kit, own_key(cluster), mine.id) as client:
        await client.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=mine))
        beat = api.NodeHeartbeatRequest(node_id=mine.id, secret_id=mine.secret_id)
        assert not (await client.call(api.NODE_HEARTBEAT, beat)).register_again
        with pytest.raises(PermissionDenied, match="is not valid for"):
            await client.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=other))
        for secret in (mine.secret_id, other.secret_id):
            with pytest.raises(PermissionDenied, match="is not valid for"):
                await client.call(api.NODE_HEARTBEAT, replace(beat, node_id=other.id, secret_id=secret))
        with pytest.raises(PermissionDenied, match="commands need an operator's"):
            await client.call(api.NODE_LIST, api.Query())
    assert [n.id for n in kit.server.context.state.nodes()] == [mine.id]


async def test_a_stranger_can_only_enrol_and_needs_the_join_key(
    kit: Guarded, cluster: ClusterSecrets
) -> None:
    mine = make_node("n1")
    wrong = own_key(cluster, joins=(secrets.token_bytes(32),))
    async with node(kit, wrong, mine.id) as client:
        with pytest.raises(Unavailable, match="does not have the join key"):
            await client.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=mine), timeout_s=1)
    assert wrong.credentials is not None
    async with plain(kit, wrong.credentials) as client:
        for method, request in (
            (api.NODE_REGISTER, api.NodeRegisterRequest(node=mine)),
            (api.NODE_LIST, api.Query()),
            (api.KEY_LIST, api.Query()),
            (api.KEY_ADD, api.KeyAddRequest(key=wrong.credentials.public, name="me")),
        ):
            with pytest.raises(PermissionDenied, match="this key is unknown"):
                await client.call(method, request)
    assert not kit.server.context.state.keys.all()


async def test_an_overheard_join_is_worth_nothing(kit: Guarded, cluster: ClusterSecrets) -> None:
    """The proof of one key and node is refused for any other key, node or connection."""
    honest, thief = own_key(cluster).credentials, own_key(cluster).credentials
    assert honest is not None and thief is not None
    proof = join_proof(cluster.joins[0], honest.public, "n1")
    async with plain(kit, thief) as client:
        for key, node_id, words in (
            (honest.public, "n1", "only over a connection that has proved it"),
            (thief.public, "n1", "does not have the join key"),
            (thief.public, "n2", "does not have the join key"),
        ):
            with pytest.raises(PermissionDenied, match=words):
                await client.call(
                    api.KEY_ENROL, api.KeyEnrolRequest(key=key, node_id=node_id, proofs=(proof,))
                )
    async with plain(kit, honest) as client:
        request = api.KeyEnrolRequest(key=honest.public, node_id="n1", proofs=(b"", proof))
        first = await client.call(api.KEY_ENROL, request)
        assert (await client.call(api.KEY_ENROL, request)).index == first.index
        with pytest.raises(PermissionDenied):
            await client.call(api.KEY_ENROL, replace(request, node_id="n2"))


async def test_a_revoked_key_is_cut_off_and_stays_out(kit: Guarded, cluster: ClusterSecrets) -> None:
    mine = make_node("n1")
    keys = own_key(cluster)
    async with node(kit, keys, mine.id) as client:
        await client.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=mine))
        query = api.NodeAllocsRequest(node_id=mine.id, secret_id=mine.secret_id, min_query_index=10**9)
        waiting = asyncio.ensure_future(client.call(api.NODE_ALLOCS, query, timeout_s=60))
        await asyncio.sleep(0)
        revoked = await kit.call(api.KEY_REVOKE, api.IdWrite(id=mine.id))
        assert revoked.key.revoked
        with pytest.raises(Unavailable):
            await asyncio.wait_for(waiting, 5)
        with pytest.raises(Unavailable, match="refuses our key"):
            await client.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=mine), timeout_s=1)
    # with the join key the node can have another
    async with node(kit, own_key(cluster), mine.id) as client:
        await client.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=mine))


async def test_a_second_key_for_a_node_is_refused(kit: Guarded, cluster: ClusterSecrets) -> None:
    mine = make_node("n1")
    async with node(kit, own_key(cluster), mine.id) as client:
        await client.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=mine))
        async with node(kit, own_key(cluster), mine.id) as copy:
            with pytest.raises(Unavailable, match="is known by another key"):
                await copy.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=mine), timeout_s=1)


async def test_operators_are_told_apart_and_revoked_alone(kit: Guarded, cluster: ClusterSecrets) -> None:
    def operator(secret: bytes) -> Credentials:
        return Credentials(secret=secret, public=public_key(secret), servers=cluster.credentials.servers)

    alice = operator(secrets.token_bytes(32))
    [first] = cluster.operators.values()
    async with plain(kit, operator(first)) as client:
        added = await client.call(api.KEY_ADD, api.KeyAddRequest(key=alice.public, name="alice"))
        assert added.servers == cluster.credentials.servers
        with pytest.raises(PermissionDenied, match="for commands"):
            await client.call(api.NODE_REGISTER, api.NodeRegisterRequest(node=make_node("n1")))
        async with plain(kit, alice) as hers:
            listed = await hers.call(api.KEY_LIST, api.Query())
            assert {key.name for key in listed.keys} == {"alice", "operator keygen"}
            # also the key that comes with the cluster key can be revoked
            await hers.call(api.KEY_REVOKE, api.IdWrite(id=operator(first).public[:12]))
            with pytest.raises(Unavailable, match="refuses our key|lost"):
                await client.call(api.KEY_LIST, api.Query(), timeout_s=1)
            assert len((await hers.call(api.KEY_LIST, api.Query())).keys) == 2


async def test_a_key_that_may_only_read(kit: Guarded, cluster: ClusterSecrets) -> None:
    secret = secrets.token_bytes(32)
    alice = Credentials(secret=secret, public=public_key(secret), servers=cluster.credentials.servers)
    await kit.call(api.KEY_ADD, api.KeyAddRequest(key=alice.public, name="alice", read_only=True))
    async with plain(kit, alice) as client:
        keys = (await client.call(api.KEY_LIST, api.Query())).keys
        assert [key.name for key in keys if key.read_only] == ["alice"]
        assert not (await client.call(api.JOB_LIST, api.JobListRequest())).jobs
        for method, request in (
            (api.SYSTEM_GC, api.Write()),
            (api.KEY_ADD, api.KeyAddRequest(key="ab" * 32, name="more")),
            (api.ALLOC_RESTART, api.AllocRestartRequest(id="x")),
        ):
            with pytest.raises(PermissionDenied, match="this key may only read"):
                await client.call(method, request)
        for method in (api.SNAPSHOT_SAVE, api.ALLOC_EXEC):
            with pytest.raises(PermissionDenied, match="this key may only read"):
                async with client.stream(method, least_request(method, "x")) as stream:
                    await stream.recv()
        async with client.stream(api.VIEW_STREAM, api.ViewRequest()) as stream:
            assert decode(await stream.recv() or b"", api.ViewFrame).read_only


async def test_what_is_no_key_is_said(kit: Guarded) -> None:
    with pytest.raises(InvalidInput, match="64 hex digits"):
        await kit.call(api.KEY_ADD, api.KeyAddRequest(key="x", name="bob"))
    with pytest.raises(InvalidInput, match="printable"):
        await kit.call(api.KEY_ADD, api.KeyAddRequest(key="ab" * 32, name="\x1b[2J"))
    with pytest.raises(NotFound, match="no|neither"):
        await kit.call(api.KEY_REVOKE, api.IdWrite(id="ffff"))
