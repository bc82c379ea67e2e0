"""CURVE on real sockets: who gets in, who does not, and what each of them learns of it."""

import asyncio
import os
import random
import secrets
import socket
import struct
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from itertools import count, pairwise
from pathlib import Path

import pytest
import zmq

from daemon.api import catalog as api
from daemon.api.access import Caller, Principal, Role
from daemon.consensus.sockets import RaftSockets
from daemon.model.errors import DeadlineExceeded, InvalidInput, PermissionDenied, Unavailable
from daemon.rpc.address import parse_address
from daemon.rpc.client import Client
from daemon.rpc.cluster_key import ClusterSecrets, derive, new_cluster_key
from daemon.rpc.dispatch import Call, Dispatcher
from daemon.rpc.failover import Failover
from daemon.rpc.keys import Kind, key_text, write_private
from daemon.rpc.peer import Peer
from daemon.rpc.sync_client import Connection
from daemon.rpc.transport import idle_timeout, preauth_limit
from daemon.rpc.transport.curve import (
    Authenticator,
    Credentials,
    connect,
    operator_credentials,
    public_key,
    zap_reply,
)
from daemon.rpc.transport.listener import Identify, Listener

ANY = parse_address("tcp://127.0.0.1:0")


def pair(cluster: ClusterSecrets) -> Credentials:
    """A node's own key, trusting the servers of a cluster."""
    secret = secrets.token_bytes(32)
    return Credentials(secret=secret, public=public_key(secret), servers=cluster.credentials.servers)


class Server:
    """A listener that notes who called, and lets calls hang on demand."""

    def __init__(self, cluster: ClusterSecrets, identify: Identify | None = None) -> None:
        self.callers: list[Caller] = []
        dispatcher = Dispatcher()
        dispatcher.serve(api.STATUS_LEADER, self.leader)
        dispatcher.serve(api.AGENT_SELF, self.hang)
        self.listener = Listener(dispatcher, credentials=cluster.credentials, identify=identify)

    async def leader(self, request: api.Query, call: Call) -> api.LeaderResponse:
        self.callers.append(call.caller)
        return api.LeaderResponse(leader=self.listener.address)

    async def hang(self, request: api.Query, call: Call) -> api.AgentSelfResponse:
        await asyncio.Event().wait()
        raise AssertionError


@asynccontextmanager
async def serving(
    cluster: ClusterSecrets, identify: Identify | None = None, where: str = "tcp://127.0.0.1:0"
) -> AsyncIterator[Server]:
    server = Server(cluster, identify)
    await server.listener.start(parse_address(where))
    try:
        yield server
    finally:
        await server.listener.close()


@asynccontextmanager
async def calling(*servers: Server | str, credentials: Credentials | None) -> AsyncIterator[Client]:
    addresses = [parse_address(s if isinstance(s, str) else s.listener.address) for s in servers]
    client = Client(addresses, credentials=credentials, random_=random.Random(1))
    await client.start()
    try:
        yield client
    finally:
        await client.close()


@pytest.fixture(scope="module")
def cluster() -> ClusterSecrets:
    return derive((new_cluster_key(),))


async def ask(client: Client, timeout_s: float = 5) -> str:
    return (await client.call(api.STATUS_LEADER, api.Query(), timeout_s=timeout_s)).leader


async def test_servers_know_each_other_by_the_cluster_key(cluster: ClusterSecrets) -> None:
    async with serving(cluster) as server, calling(server, credentials=cluster.credentials) as client:
        assert await ask(client) == server.listener.address
    caller = server.callers[0]
    assert (caller.role, caller.key) == (Role.SERVER, cluster.credentials.public)


async def test_the_judge_decides_what_a_key_is(cluster: ClusterSecrets) -> None:
    node, other = pair(cluster), pair(cluster)
    known = {node.public: Principal(Role.OPERATOR)}
    async with serving(cluster, known.get) as server:
        async with calling(server, credentials=node) as client:
            await ask(client)
        async with calling(server, credentials=other) as client:
            with pytest.raises(Unavailable, match="refuses our key"):
                await ask(client, 0.5)
    assert [(caller.role, caller.key) for caller in server.callers] == [(Role.OPERATOR, node.public)]


async def test_another_clusters_server_is_not_spoken_to(cluster: ClusterSecrets) -> None:
    foreign = derive((new_cluster_key(),))
    async with serving(foreign) as server, calling(server, credentials=cluster.credentials) as client:
        with pytest.raises(Unavailable, match="does not have the expected server key"):
            await ask(client, 0.5)
    assert not server.callers


async def test_without_keys_nobody_gets_in(cluster: ClusterSecrets) -> None:
    async with serving(cluster) as server, calling(server, credentials=None) as client:
        with pytest.raises(Unavailable, match="requires a key"):
            await ask(client, 0.5)
    assert not server.callers


async def test_a_key_that_is_taken_away_ends_the_connection(cluster: ClusterSecrets) -> None:
    node, other = pair(cluster), pair(cluster)
    known = {key.public: Principal(Role.OPERATOR) for key in (node, other)}
    async with serving(cluster, known.get) as server:
        async with (
            calling(server, credentials=node) as client,
            calling(server, credentials=other) as bystander,
        ):
            await ask(client)
            await ask(bystander)
            call = asyncio.ensure_future(client.call(api.AGENT_SELF, api.Query(), timeout_s=60))
            pending = asyncio.ensure_future(bystander.call(api.AGENT_SELF, api.Query(), timeout_s=60))
            await asyncio.sleep(0)
            del known[node.public]
            server.listener.review(frozenset({node.public}))
            with pytest.raises(Unavailable, match="lost"):
                await asyncio.wait_for(call, 5)
            with pytest.raises(Unavailable, match="refuses our key"):
                await ask(client, 1)
            assert not pending.done()
            pending.cancel()


async def test_what_a_key_is_may_change_while_it_speaks(cluster: ClusterSecrets) -> None:
    node = pair(cluster)
    known = {node.public: Principal(Role.STRANGER)}
    async with serving(cluster, known.get) as server, calling(server, credentials=node) as client:
        with pytest.raises(PermissionDenied, match="this key is unknown"):
            await ask(client)
        known[node.public] = Principal(Role.OPERATOR)
        server.listener.review()
        await ask(client)
        known[node.public] = Principal(Role.NODE, "n1")
        server.listener.review((node.public,))
        with pytest.raises(PermissionDenied, match="valid only for its node"):
            await ask(client)
    assert [caller.role for caller in server.callers] == [Role.OPERATOR]


async def test_each_step_of_a_rotation_speaks_with_the_next_and_the_last() -> None:
    old, new = new_cluster_key(), new_cluster_key()
    steps = [derive(keys) for keys in ((old,), (old, new), (new, old), (new,))]
    for one, two in pairwise(steps):
        for listening, speaking in ((one, two), (two, one)):
            async with (
                serving(listening) as server,
                calling(server, credentials=speaking.credentials) as client,
            ):
                assert await ask(client) == server.listener.address
    async with serving(steps[0]) as server, calling(server, credentials=steps[3].credentials) as client:
        with pytest.raises(Unavailable, match="does not have the expected server key"):
            await ask(client, 0.5)


async def test_the_next_server_is_taken_when_one_dies(cluster: ClusterSecrets) -> None:
    async with serving(cluster) as one, serving(cluster) as two:
        async with calling(one, two, "127.0.0.1:1", credentials=cluster.credentials) as client:
            first = await ask(client)
            dying, other = (one, two) if first == one.listener.address else (two, one)
            call = asyncio.ensure_future(client.call(api.AGENT_SELF, api.Query(), timeout_s=60))
            await asyncio.sleep(0.01)
            await dying.listener.close()
            with pytest.raises(Unavailable):
                await asyncio.wait_for(call, 5)
            assert await ask(client) == other.listener.address
            assert str(client.address) == other.listener.address


@pytest.mark.parametrize("waits", [True, False])
async def test_a_heartbeat_that_has_waited_for_its_connection_is_no_reason_to_leave_the_server(
    cluster: ClusterSecrets, monkeypatch, waits: bool
) -> None:
    async def late(*arguments, **options):
        raise DeadlineExceeded("no response")

    counted = []
    monkeypatch.setattr(Failover, "should_switch_after_timeout", lambda self, now_s: counted.append(now_s))
    async with serving(cluster) as server, calling(server, credentials=cluster.credentials) as client:
        if not waits:
            await ask(client)
        monkeypatch.setattr(Peer, "call_raw", late)
        with pytest.raises(DeadlineExceeded):
            await client.call(api.NODE_HEARTBEAT, api.NodeHeartbeatRequest(node_id="a", secret_id="b"))
    assert len(counted) == (0 if waits else 1)


async def test_a_handler_that_is_slow_to_end_keeps_nobody_from_the_next_server(
    cluster: ClusterSecrets,
) -> None:
    begun, may_end = asyncio.Event(), asyncio.Event()

    async def stubborn(request: api.Query, call: Call) -> api.LeaderResponse:
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            await may_end.wait()
        raise AssertionError

    mine = Dispatcher()
    mine.serve(api.STATUS_LEADER, stubborn)
    async with serving(cluster) as one, serving(cluster) as two:
        addresses = [parse_address(server.listener.address) for server in (one, two)]
        client = Client(addresses, mine, credentials=cluster.credentials)
        await client.start()
        first = await ask(client)
        used = one if first == one.listener.address else two
        peer = used.listener.peer(used.callers[0].peer)
        assert peer is not None
        back = asyncio.ensure_future(peer.call(api.STATUS_LEADER, api.Query()))
        await asyncio.wait_for(begun.wait(), 5)
        await used.listener.close()
        async with asyncio.timeout(10):
            while str(client.address) == first:
                await asyncio.sleep(0.01)
        assert await ask(client) != first
        with pytest.raises(Unavailable):
            await back
        may_end.set()
        await client.close()


@pytest.fixture
def reserved_address() -> Iterator[str]:
    """An address whose port the kernel gives to no other process, even while no server listens there."""
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        yield f"tcp://127.0.0.1:{holder.getsockname()[1]}"


async def test_a_server_that_comes_back_is_found_and_told(
    cluster: ClusterSecrets, reserved_address: str
) -> None:
    told = asyncio.Queue[None]()
    async with serving(cluster, where=reserved_address) as server:
        address = server.listener.address
        client = Client(
            parse_address(address), credentials=cluster.credentials, on_connect=lambda: told.put_nowait(None)
        )
        await client.start()
        await asyncio.wait_for(told.get(), 5)
    async with serving(cluster, where=address):
        await asyncio.wait_for(told.get(), 10)
        assert await ask(client) == address
    await client.close()


async def test_nobody_there_is_said_within_the_deadline(cluster: ClusterSecrets) -> None:
    async with calling("127.0.0.1:1", credentials=cluster.credentials) as client:
        with pytest.raises(Unavailable, match="nothing responds at tcp://127.0.0.1:1"):
            await asyncio.wait_for(ask(client, 0.5), 5)


async def test_a_peer_that_leaves_is_noticed_and_its_calls_end(cluster: ClusterSecrets) -> None:
    async with serving(cluster) as server:
        async with calling(server, credentials=cluster.credentials) as client:
            await ask(client)
        async with asyncio.timeout(5):
            while server.listener.peer(server.callers[0].peer) is not None:
                await asyncio.sleep(0.01)


async def test_a_chosen_routing_id_gives_nothing_of_anothers(cluster: ClusterSecrets) -> None:
    """A peer that claims the id of one that has left is judged by its own key."""
    node, thief = pair(cluster), pair(cluster)
    known = {node.public: Principal(Role.OPERATOR), thief.public: Principal(Role.STRANGER)}
    async with serving(cluster, known.get) as server:

        def ask(credentials) -> bytes:
            # ZeroMQ ignores a connection for good if it has not yet freed the id, so a silent one is replaced
            for wait_ms in (500, 1000, 2000, 4000, 8000, 16000):
                with zmq.Context() as context, context.socket(zmq.DEALER) as socket:
                    socket.setsockopt(zmq.LINGER, 0)
                    socket.setsockopt(zmq.ROUTING_ID, b"n1")
                    connect(socket, credentials)
                    socket.connect(server.listener.address)
                    # Status.Leader, call 1
                    socket.send_multipart([b"\x96\x01\xc3\x01\xadStatus.Leader\xcd\x13\x88\x01", b"\x80"])
                    while socket.poll(wait_ms):
                        if body := socket.recv_multipart()[1]:  # a ping may come first
                            return body
            return b""

        answers = [await asyncio.to_thread(ask, credentials) for credentials in (node, thief)]
    assert {caller.key for caller in server.callers} == {node.public}
    assert server.listener.address.encode() in answers[0] and b"this key is unknown" in answers[1]


async def test_without_its_gate_a_socket_lets_nobody_in(cluster: ClusterSecrets) -> None:
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
    gate = Authenticator(context, cluster.credentials)
    router = context.socket(zmq.ROUTER)
    gate.guard(router)
    port = router.bind_to_random_port("tcp://127.0.0.1")
    gate.close()
    try:
        async with calling(f"127.0.0.1:{port}", credentials=cluster.credentials) as client:
            with pytest.raises(Unavailable):
                await ask(client, 0.5)
    finally:
        router.close(0)
        context.term()


def request(*, domain: bytes = b"encamp", mechanism: bytes = b"CURVE", key: bytes = b"k" * 32) -> list[bytes]:
    return [b"", b"1.0", b"7", domain, b"10.0.0.1", b"", mechanism, key]


def test_the_gates_answers() -> None:
    def broken(key: str) -> bool:
        raise RuntimeError(key)

    def status(parts: list[bytes], admit: object = lambda key: True) -> bytes | None:
        answer = zap_reply(parts, admit, count(5))  # type: ignore[arg-type]
        assert answer is None or (len(answer) == 7 and answer[:3] == [b"", b"1.0", b"7"])
        return answer and answer[3]

    assert zap_reply(request(), lambda key: True, count(5)) == [
        b"", b"1.0", b"7", b"200", b"", b"5 " + b"6b" * 32, b""
    ]  # fmt: skip
    assert status(request(), lambda key: False) == b"400"
    assert status(request(), broken) == b"500"
    assert status(request(domain=b"other")) == b"400"
    assert status(request(mechanism=b"PLAIN")) == b"400"
    assert status(request(key=b"short")) == b"400"


@pytest.mark.parametrize("cases", [2_000, pytest.param(200_000, marks=pytest.mark.long)])
def test_hostile_requests_never_open_the_gate(cases: int) -> None:
    dice = random.Random(cases)
    good = request()
    for _ in range(cases):
        parts = [part if dice.random() < 0.7 else dice.randbytes(dice.randrange(40)) for part in good]
        parts = parts[: dice.randrange(10)] + [dice.randbytes(3)] * dice.choice((0, 0, 1))
        answer = zap_reply(parts, lambda key: key == "6b" * 32, count(1))
        if answer is not None and answer[3] == b"200":
            assert (parts[3], parts[6], parts[7:]) == (b"encamp", b"CURVE", [b"k" * 32])


async def test_hostile_bytes_harm_no_one_else(cluster: ClusterSecrets) -> None:
    """Raw TCP: garbage, half handshakes, silence."""
    greeting = b"\xff" + b"\0" * 8 + b"\x7f\x03\x00CURVE" + b"\0" * 48
    dice = random.Random(4)
    async with serving(cluster) as server, calling(server, credentials=cluster.credentials) as client:
        port = int(server.listener.address.rpartition(":")[2])
        writers = []
        for number in range(60):
            _, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write((greeting if number % 2 else b"") + dice.randbytes(dice.randrange(600)))
            writers.append(writer)
        assert await ask(client) == server.listener.address
        for writer in writers:
            writer.close()
        assert await ask(client) == server.listener.address
    assert {caller.key for caller in server.callers} == {cluster.credentials.public}


async def test_what_a_stranger_sends_harms_no_one(cluster: ClusterSecrets) -> None:
    """Behind the handshake: frames of any shape and number, headers that are nearly right."""
    stranger = pair(cluster)
    known = {stranger.public: Principal(Role.STRANGER), cluster.credentials.public: Principal(Role.SERVER)}
    dice = random.Random(8)
    header = b"\x96\x01\xc3\x01\xadStatus.Leader\xcd\x13\x88\x01"
    async with (
        serving(cluster, known.get) as server,
        calling(server, credentials=cluster.credentials) as client,
    ):
        context = zmq.Context()
        socket = context.socket(zmq.DEALER)
        connect(socket, stranger)
        socket.connect(server.listener.address)
        for _ in range(2_000):
            bad = bytearray(header)
            bad[dice.randrange(len(bad))] = dice.randrange(256)
            parts = [bytes(bad), *(dice.randbytes(dice.randrange(30)) for _ in range(dice.randrange(4)))]
            await asyncio.to_thread(socket.send_multipart, parts)
        assert await ask(client) == server.listener.address
        socket.close(0)
        context.term()
    assert {caller.key for caller in server.callers} == {cluster.credentials.public}


@pytest.fixture
def key_file(tmp_path: Path, cluster: ClusterSecrets) -> Iterator[Path]:
    server, [operator] = bytes.fromhex(cluster.credentials.servers[0]), cluster.operators.values()
    path = tmp_path / "operator.key"
    text = "\n".join((key_text(Kind.SERVER, server), key_text(Kind.OPERATOR, operator)))
    write_private(path, text)
    yield path


async def test_commands_tell_a_wrong_key_from_nobody(cluster: ClusterSecrets, key_file: Path) -> None:
    def call(address: str, **more: object) -> str:
        with Connection.open(address, environment={}, **more) as connection:  # type: ignore[arg-type]
            return connection.call(api.STATUS_LEADER, api.Query()).leader

    operator = public_key(*cluster.operators.values())
    async with serving(cluster, {operator: Principal(Role.OPERATOR)}.get) as server:
        address = server.listener.address
        assert await asyncio.to_thread(call, address, key_file=str(key_file)) == address
        with pytest.raises(PermissionDenied, match="ENCAMP_KEY_FILE"):
            await asyncio.to_thread(call, address)
    async with serving(derive((new_cluster_key(),))) as server:
        with pytest.raises(PermissionDenied, match="does not have the expected server key"):
            await asyncio.to_thread(call, server.listener.address, key_file=str(key_file))
    with pytest.raises(Unavailable, match="no agent responds"):
        await asyncio.to_thread(call, "127.0.0.1:1", key_file=str(key_file))
    os.chmod(key_file, 0o644)
    with pytest.raises(InvalidInput, match="chmod 600"):
        await asyncio.to_thread(call, "127.0.0.1:1", key_file=str(key_file))


# before anything is proved


def greeted(address: str) -> socket.socket:
    """A connection that has said hello in ZeroMQ's words, and knows no key."""
    target = parse_address(address)
    host, port = target.target.rsplit(":", 1)
    found = socket.create_connection((host, int(port)), timeout=10)
    found.sendall(b"\xff" + bytes(8) + b"\x7f\x03\x00" + b"CURVE".ljust(20, b"\0") + bytes(32))
    return found


def sent_until_cut(connection: socket.socket, size: int) -> int:
    """Announce a command of that size and send it; returns how much left before we were cut off."""
    sent = 0
    with connection, suppress(OSError):
        connection.sendall(b"\x06" + struct.pack(">Q", size))
        while sent < size - 1:
            sent += connection.send(bytes(min(4096, size - 1 - sent)))
        # all is away but the last byte, which would end it
        while connection.recv(4096):
            pass
    return sent


async def test_who_has_proved_nothing_cannot_make_us_keep_megabytes(cluster: ClusterSecrets) -> None:
    raft = RaftSockets(cluster.credentials)
    async with serving(cluster) as server:
        try:
            for address in (server.listener.address, f"tcp://{await raft.start(ANY)}"):
                cut = asyncio.to_thread(sent_until_cut, await asyncio.to_thread(greeted, address), 32 << 20)
                await asyncio.wait_for(cut, 5)
        finally:
            await raft.close()


async def test_a_handshake_that_is_never_finished_is_ended(cluster: ClusterSecrets, monkeypatch) -> None:
    monkeypatch.setattr(preauth_limit, "HANDSHAKE_S", 2.0)

    def wait_until_cut(address: str) -> None:
        with greeted(address) as connection:
            connection.settimeout(10)
            while connection.recv(4096):
                pass

    async with serving(cluster) as server, calling(server, credentials=cluster.credentials) as client:
        await ask(client)
        await asyncio.to_thread(wait_until_cut, server.listener.address)
        await ask(client)
        assert client.connections == 1, "a finished handshake has no time limit"


@pytest.mark.thorough
async def test_a_friend_may_send_much_at_once(
    cluster: ClusterSecrets, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its first message is larger than any handshake, and on its way while the pre-authentication limit is checked."""
    monkeypatch.setattr(preauth_limit, "POLL_S", 0.001)
    # no ping is answered while the message is encrypted and sent, which takes seconds on a busy machine
    monkeypatch.setattr("daemon.rpc.transport.link.NODE_IDLE_S", 30)
    async with serving(cluster) as server, calling(server, credentials=cluster.credentials) as client:
        large = api.Query(prefix="x" * (48 << 20))
        answer = await client.call(api.STATUS_LEADER, large, timeout_s=30)
        assert answer.leader == server.listener.address


async def test_a_key_that_nobody_knows_sends_its_name_and_no_more(cluster: ClusterSecrets) -> None:
    node = pair(cluster)
    async with (
        serving(cluster, lambda key: Principal(Role.STRANGER)) as server,
        calling(server, credentials=node) as client,
    ):
        with pytest.raises(PermissionDenied, match="is refused"):
            await ask(client)
        with pytest.raises(Unavailable, match="lost"):
            await client.call(api.STATUS_LEADER, api.Query(prefix="x" * 100_000), timeout_s=5)
    assert not server.callers


async def test_a_node_that_falls_silent_is_gone_and_comes_back(
    cluster: ClusterSecrets, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(idle_timeout, "NODE_IDLE_S", 0.3)
    node, operator = pair(cluster), pair(cluster)
    known = {node.public: Principal(Role.NODE, "n1"), operator.public: Principal(Role.OPERATOR)}
    gone: list[str] = []
    async with serving(cluster, known.get) as server:
        server.listener.on_gone = lambda caller: gone.append(caller.node_id)
        async with (
            calling(server, credentials=node) as client,
            calling(server, credentials=operator) as other,
        ):
            await ask(other)
            with pytest.raises(PermissionDenied, match="only for its node"):
                await ask(client)
            async with asyncio.timeout(10):
                while not gone:
                    await asyncio.sleep(0.01)
            # it connects again, once its own end has noticed; and whoever is no node may be silent
            async with asyncio.timeout(10):
                with pytest.raises(PermissionDenied, match="only for its node"):
                    while True:
                        with suppress(Unavailable):
                            await ask(client)
            await ask(other)
            peers = {caller.peer for caller in server.callers if caller.role is Role.OPERATOR}
            assert gone[0] == "n1" and len(peers) == 1
        server.listener.on_gone = lambda caller: None


async def test_any_other_caller_that_falls_silent_is_gone_later(cluster, monkeypatch) -> None:
    monkeypatch.setattr(idle_timeout, "IDLE_S", 0.3)
    operator, gone = pair(cluster), asyncio.Event()
    async with serving(cluster, {operator.public: Principal(Role.OPERATOR)}.get) as server:
        server.listener.on_gone = lambda caller: gone.set()
        async with calling(server, credentials=operator) as client:
            await ask(client)
            await asyncio.wait_for(gone.wait(), 30)


async def test_a_server_that_dies_in_the_handshake_is_not_taken_for_one_with_other_keys(key_file, caplog):
    async def dies(reader, writer):
        # the greeting of ZeroMQ with the mechanism CURVE, and then nothing
        writer.write(b"\xff" + 8 * b"\0" + b"\x7f\3\1" + b"CURVE".ljust(20, b"\0") + b"\1" + 31 * b"\0")
        await reader.readexactly(100)
        server.close()
        writer.close()

    def address():
        return "tcp://{}:{}".format(*server.sockets[0].getsockname())

    server = await asyncio.start_server(dies, "127.0.0.1", 0)
    with pytest.raises(Unavailable, match="no agent responds"):
        await asyncio.to_thread(Connection.open, address(), environment={}, key_file=str(key_file))

    server = await asyncio.start_server(dies, "127.0.0.1", 0)
    client = Client(parse_address(address()), credentials=operator_credentials(str(key_file)), ready_s=0.05)
    await client.start()
    async with asyncio.timeout(30):
        while "nothing responds" not in caplog.text:
            await asyncio.sleep(0.01)
    await client.close()
    assert "broke off" in caplog.text and "server key" not in caplog.text
