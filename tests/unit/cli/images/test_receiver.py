"""The receiver of `docker push`. Real engines push to it in tests/system/agents/test_shipping.py."""

import socket
import threading

import pytest

from daemon.cli.images.receiver import Receiver


@pytest.mark.parametrize("rest", [b"", b" a b\n", b"\n", b"GET / HTTP/1.1\r\n\r\n"])
def test_any_tls_handshake_gets_a_reply_that_begins_as_http_does(tmp_path, rest):
    with Receiver(tmp_path) as receiver:
        serving = threading.Thread(target=receiver.handle_request)
        serving.start()
        with socket.create_connection(receiver.server_address, timeout=10) as engine:
            engine.sendall(b"\x16\x03\x01\x02\x00" + rest)
            assert engine.recv(5) == b"HTTP/"
        serving.join()
