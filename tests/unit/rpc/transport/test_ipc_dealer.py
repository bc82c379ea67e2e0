"""The commands' own DEALER socket, against a ROUTER socket of the ZeroMQ library."""

import os
import random
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import pytest
import zmq

from daemon.model.errors import Unavailable
from daemon.rpc.address import Address
from daemon.rpc.frames import MESSAGE_BYTES_MAX
from daemon.rpc.transport import ipc_dealer
from daemon.rpc.transport.ipc_dealer import Decoder, IpcDealer
from tests.support.harness import wait_for

START = ipc_dealer._GREETING + ipc_dealer._READY


class Router:
    def __init__(self, path: Path) -> None:
        self.address = Address("ipc", str(path))
        self.start()

    def start(self) -> None:
        self.context = zmq.Context()
        self.socket = self.context.socket(zmq.ROUTER)
        self.socket.setsockopt(zmq.RCVTIMEO, 30_000)
        self.socket.bind(str(self.address))

    def echo(self) -> None:
        self.socket.send_multipart(self.socket.recv_multipart())

    def stop(self, linger_ms: int = 0) -> None:
        self.context.destroy(linger_ms)


@pytest.fixture
def router(tmp_path: Path) -> Iterator[Router]:
    router = Router(tmp_path / "s")
    yield router
    router.stop()


@pytest.fixture
def dealer(router: Router) -> Iterator[IpcDealer]:
    with closing(IpcDealer(router.address, 30)) as dealer:
        yield dealer


def test_messages_of_every_size_come_back_whole(router: Router, dealer: IpcDealer) -> None:
    for size in (0, 1, 255, 256, 3 * 2**20):
        parts = [b"header", os.urandom(size), b"", os.urandom(size)]
        dealer.send(parts)
        router.echo()
        assert dealer.receive(30) == parts
    assert dealer.receive(0.01) is None


def test_what_is_sent_while_the_agent_restarts_arrives_once(router: Router, dealer: IpcDealer) -> None:
    assert not dealer.was_closed()
    dealer.send([b"first"])
    router.echo()
    router.stop(linger_ms=30_000)
    dealer.send([b"second"])
    assert dealer.receive(30) == [b"first"]
    assert dealer.receive(0.01) is None and dealer.was_closed()
    router.start()
    wait_for("the message", lambda: dealer.receive(0.01) or router.socket.poll(0))
    router.echo()
    assert dealer.receive(30) == [b"second"]
    assert not router.socket.poll(0)


def test_a_caller_that_is_busy_elsewhere_gives_signs_of_life(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ipc_dealer, "KEEPALIVE_S", 0.01)
    with socket.socket(socket.AF_UNIX) as listener, ThreadPoolExecutor() as pool:
        listener.bind(f"{tmp_path}/s")
        listener.listen()
        opening = pool.submit(IpcDealer, Address("ipc", f"{tmp_path}/s"), 30)
        with listener.accept()[0] as peer:
            peer.sendall(START)
            with closing(opening.result()):
                expected = START + 2 * b"\x04\x05\x04PONG"
                assert peer.recv(len(expected), socket.MSG_WAITALL) == expected


def test_it_waits_for_other_files_too(router: Router, dealer: IpcDealer) -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        assert dealer.wait([ours.fileno()], 0) == []
        theirs.send(b"x")
        assert dealer.wait([ours.fileno()], 30) == [ours.fileno()]
        router.stop()
        assert dealer.wait([ours.fileno()], 30) == dealer.wait([ours.fileno()], 30) == [ours.fileno()]


def test_a_socket_that_never_greets_is_no_agent(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"{tmp_path}/s")
        listener.listen()
        with pytest.raises(Unavailable):
            IpcDealer(Address("ipc", f"{tmp_path}/s"), 0.02)


def test_the_decoder_takes_bytes_in_any_pieces() -> None:
    data = START + b"\x01\x01a" + b"\x04\x07\x04PING\0\0" + b"\x02" + (300).to_bytes(8) + bytes(300)
    decoder = Decoder()
    assert [each for byte in data for each in decoder.feed(bytes([byte]))] == [[b"a", bytes(300)]]


@pytest.mark.parametrize(
    "data",
    [bytes(64), START.replace(b"NULL\0", b"CURVE"), START + b"\x02" + (MESSAGE_BYTES_MAX + 1).to_bytes(8)],
)
def test_the_decoder_refuses(data: bytes) -> None:
    with pytest.raises(ConnectionError):
        Decoder().feed(data)


@pytest.mark.long
def test_the_decoder_raises_nothing_else() -> None:
    draw = random.Random(0)
    for _ in range(100_000):
        with suppress(ConnectionError):
            Decoder().feed(START[: draw.choice((0, 64, len(START)))] + draw.randbytes(draw.randrange(600)))
