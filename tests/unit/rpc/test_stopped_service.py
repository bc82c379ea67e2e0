"""While the machine's service is down, a command says so, also if another program has the default port."""

import socket
import threading
from contextlib import suppress

import pytest

from daemon.model.errors import EncampError
from daemon.rpc import address, sync_client


@pytest.fixture
def foreign_port():
    """Accepts connections and ends them, as Nomad does when it gets another protocol."""

    def hang_up(listener):
        with suppress(OSError):
            while True:
                with listener.accept()[0] as connection:
                    connection.recv(100)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = threading.Thread(target=hang_up, args=(listener,))
        server.start()
        yield listener.getsockname()[1]
        listener.shutdown(socket.SHUT_RDWR)
        server.join()


@pytest.mark.parametrize(("is_named", "advice"), [(False, "journalctl -u encamp"), (True, "requires a key")])
def test_the_error_names_the_journal_unless_an_address_was_given(
    monkeypatch, tmp_path, foreign_port, is_named, advice
):
    (tmp_path / "encamp.service").touch()
    monkeypatch.setattr(sync_client, "_UNIT_FILE", tmp_path / "encamp.service")
    monkeypatch.setattr(address, "DEFAULT_PORT", foreign_port)
    monkeypatch.setattr(address, "_SYSTEMS", str(tmp_path / "agent.sock"))
    with pytest.raises(EncampError, match=advice):
        sync_client.Connection.open(
            f"127.0.0.1:{foreign_port}" if is_named else None, environment={"XDG_RUNTIME_DIR": str(tmp_path)}
        )
