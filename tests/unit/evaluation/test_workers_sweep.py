"""What killed servers leave in the directory for temporary files is removed, and nothing else."""

import os
import socket
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.evaluation import workers


async def test_a_long_path_for_temporary_files_is_no_hindrance(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    long = tmp_path / ("x" * 100)
    long.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(long))
    processes = workers.WorkerProcesses(0)
    await processes.start()
    directory = Path(processes._address.removeprefix("ipc://")).parent
    assert directory.match("/tmp/encamp-pool-*") and directory.exists()
    await processes.close()
    assert not directory.exists()


@pytest.fixture
def short_path() -> Iterator[Path]:
    """With a long user name, `tmp_path` is too long for the pool's socket, and the pool uses /tmp instead."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        yield Path(name)


def test_only_directories_without_a_living_server_are_swept(
    short_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(short_path))
    with socket.socket(socket.AF_UNIX) as alive, socket.socket(socket.AF_UNIX) as young:
        for name, listener in (("alive", alive), ("young", young), ("dead", socket.socket(socket.AF_UNIX))):
            directory = short_path / f"encamp-pool-{name}"
            directory.mkdir()
            listener.bind(str(directory / "workers"))
            if name == "alive":
                listener.listen()
            if name == "dead":
                listener.close()
            if name != "young":
                os.utime(directory, (0, 0))
        (short_path / "encamp-other").mkdir()
        workers.sweep()
    left = {path.name for path in short_path.iterdir()}
    assert left == {"encamp-pool-alive", "encamp-pool-young", "encamp-other"}
