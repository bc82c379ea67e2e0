"""A plain stream of a log says where files were rotated out before it could read them."""

from types import SimpleNamespace

import pytest

from daemon.api.alloc_files import LogsRequest
from daemon.node.serve.logs import LogReader, stream_logs


@pytest.mark.parametrize(("removed", "has_gap"), [("t.stdout.0", False), ("t.stdout.1", True)])
async def test_a_file_is_removed_during_the_read(tmp_path, removed, has_gap):
    (tmp_path / "logs").mkdir()
    for number in range(3):
        (tmp_path / f"logs/t.stdout.{number}").write_text(f"file {number}\n")
    sent = []

    async def send(data):
        sent.append(data)
        (tmp_path / "logs" / removed).unlink(missing_ok=True)

    reader = LogReader(tmp_path, "t", "stdout", folder="logs")
    await stream_logs(reader, SimpleNamespace(send=send), LogsRequest(id="a", task="t"), ended=lambda: True)
    assert (b"output is missing here" in sent[1]) == has_gap
    assert sent[-1] == b"file 2\n"
