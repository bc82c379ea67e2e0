"""`env set -file` takes the files that `deploy` takes."""

import pytest

from daemon.api import catalog as api
from daemon.model.errors import InvalidInput


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_from_windows(agent, encamp, tmp_path, encoding):
    sent = []

    def change(request):
        sent.append(request)
        raise InvalidInput("enough")

    agent.on(api.ENV_CHANGE, change)
    (file := tmp_path / "prod.env").write_bytes("A=Grüße\r\nB=2\r\n".encode(encoding))
    assert "enough" in encamp("env", "set", "-new", "-file", str(file), "shop").err
    assert [request.values for request in sent] == [{"A": "Grüße", "B": "2"}]
