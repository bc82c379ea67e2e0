"""What may contain secrets of a task, its environment and its arguments, never lies on a disk."""

import json
import os
import signal
from contextlib import contextmanager
from pathlib import Path

import pytest

from plugins import memory_files
from plugins.exec_driver.driver import ExecDriver
from plugins.kit import DriverContract, ScriptedIO
from plugins.supervisor.records import Records
from plugins.supervisor.streams import run_command
from plugins.supervisor.types import CommandSpec, key_of
from tests.support.supervisorkit import reconnected, spec_of, supervised

SECRET = "hunter-2-of-the-task"

pytestmark = pytest.mark.skipif(not memory_files.places(), reason="this machine has no tmpfs")


def files_with(root, text=SECRET):
    """Files on the disk of the directory that contain the text."""
    files = [path for path in root.rglob("*") if path.is_file() and path.stat().st_dev == root.stat().st_dev]
    assert files
    return [path for path in files if text in path.read_text("latin-1")]


@contextmanager
def reserved_inode(directory):
    """A file in memory is named after a directory's inode, which another test could get once it is free."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        yield
    finally:
        os.close(descriptor)


async def test_a_new_supervisor_knows_the_environment_though_no_disk_does(tmp_path):
    task = spec_of(
        tmp_path, "w", "", argv=["/bin/sh", "-c", f"sleep 1000; echo {SECRET}"], env={"PASSWORD": SECRET}
    )
    async with supervised(tmp_path) as client:
        await client.start(task)
        assert files_with(tmp_path) == []
        old = client.pid
        os.kill(old, signal.SIGKILL)
        await reconnected(client, old)
        io = ScriptedIO()
        await run_command(client, "w", CommandSpec(argv=["/bin/sh", "-c", "echo $PASSWORD"]), io)
        assert io.stdout.decode().strip() == SECRET
        directory = tmp_path / "sup/tasks" / key_of("w")
        kept = memory_files.memory_path(str(directory), "environment.json")
        assert SECRET in Path(kept).read_text()
        with reserved_inode(directory):
            await client.destroy("w")
            assert not os.path.exists(kept)


def test_the_environment_in_an_older_record_leaves_the_disk(tmp_path):
    key = key_of("w")
    (tmp_path / "tasks" / key).mkdir(parents=True)
    record = {
        "id": "w",
        "key": key,
        "spec": {"argv": ["x"], "env": {"PASSWORD": SECRET}, "cwd": "/"},
        "state": "exited",
    }
    (tmp_path / "tasks" / key / "task.json").write_text(json.dumps(record))
    for _ in range(2):
        (found,) = Records(str(tmp_path)).load_all()
        assert found["spec"]["env"] == {"PASSWORD": SECRET}
        assert files_with(tmp_path) == []
    Records(str(tmp_path)).remove(key)
    assert not (tmp_path / "tasks" / key).exists()


def test_without_memory_to_write_to_the_file_lies_with_the_others(tmp_path, monkeypatch):
    monkeypatch.setattr(memory_files, "places", list)
    assert memory_files.memory_path(str(tmp_path), "name") == str(tmp_path / "name")
    # somebody else has made our directory
    (tmp_path / f"encamp-{os.geteuid()}").mkdir(mode=0o755)
    monkeypatch.setattr(memory_files, "places", lambda: [str(tmp_path)])
    assert memory_files.memory_path(str(tmp_path), "name") == str(tmp_path / "name")


@pytest.mark.root
@pytest.mark.runc
def test_a_container_and_its_commands_have_an_environment_that_no_disk_has(tmp_path):
    class Exec(DriverContract):
        driver_class = ExecDriver
        needs_supervisor = True

    async def story(bench):
        task = bench.task({"command": "/bin/sleep", "args": ["1000"]}, env={"PASSWORD": SECRET})
        await bench.driver.start(task)
        assert files_with(tmp_path) == []
        io = ScriptedIO()
        await bench.driver.exec(task.id, ["/bin/sh", "-c", "echo $PASSWORD"], tty=False, io=io)
        assert io.stdout.decode().strip() == SECRET
        (link,) = tmp_path.rglob("config.json")
        kept = os.readlink(link)
        with reserved_inode(link.parent):
            await bench.driver.destroy(task.id)
            assert not os.path.exists(kept) and not os.path.lexists(link)

    Exec().play(tmp_path, story)
