"""Who may enter the directory of an allocation: its own tasks' users, and nobody else of the machine."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import msgspec
import pytest

from daemon.model.enums import ClientStatus, JobType
from daemon.node.disk.layout import AllocLayout
from daemon.node.disk.prepare import TaskDirs, make_root, prepare, remove, tear_down
from daemon.node.runner.records import AllocPhase
from plugins import mounts
from plugins.docker_driver.pins import check_places
from tests.support.nodekit import Server, make_job, make_task, running
from tests.support.other_user import as_user

pytestmark = pytest.mark.root

NOBODY, DAEMON, GAMES = 65534, 1, 5
IMAGE = TaskDirs(name="image", isolated=True)
ROOT = TaskDirs(name="root")
OWN = TaskDirs(name="own", user="nobody")


@pytest.fixture
def data_dir():
    """Not below pytest's directory, which other users cannot pass through."""
    found = Path(tempfile.mkdtemp())
    make_root(found / "alloc", found)
    yield found
    mounts.unmount_below(found)
    shutil.rmtree(found)


def reads(path: Path, uid: int) -> bool:
    """Whether that user can read a file."""
    return (
        subprocess.run(["cat", path], user=uid, group=uid, extra_groups=[], capture_output=True).returncode
        == 0
    )


def filled(layout: AllocLayout, *tasks: TaskDirs) -> list[Path]:
    """A file everywhere that is open inside the allocation."""
    prepare(layout, tasks)
    places = [layout.data, *(layout.local(task.name) for task in tasks), layout.shared / "tmp"]
    files = [place / "file" for place in places]
    for file in files:
        file.write_text("x")
    return files


def who_reads(files: list[Path]) -> set[int]:
    answers = {uid: {reads(file, uid) for file in files} for uid in (NOBODY, DAEMON, GAMES)}
    assert all(len(answer) == 1 for answer in answers.values()), answers
    return {uid for uid, answer in answers.items() if answer == {True}}


@pytest.mark.parametrize(
    ("tasks", "admitted"),
    [
        ((IMAGE,), set()),
        ((ROOT, IMAGE), set()),
        ((OWN, IMAGE), {NOBODY}),
        ((OWN, TaskDirs(name="other", user="daemon"), ROOT), {NOBODY, DAEMON}),
    ],
)
def test_only_the_tasks_users_get_in(data_dir, tasks, admitted):
    layout = AllocLayout(data_dir / "alloc", "id")
    for _ in range(2):
        assert who_reads(filled(layout, *tasks)) == admitted
    tear_down(layout)
    assert who_reads([layout.data / "file"]) == set()


def test_what_a_task_opens_for_a_user_that_it_becomes_stays_open(data_dir):
    layout = AllocLayout(data_dir / "alloc", "id")
    files = filled(layout, ROOT)
    subprocess.run(
        ["sh", "-c", 'chmod o+x "$NOMAD_ALLOC_DIR/.."'], env={"NOMAD_ALLOC_DIR": str(layout.shared)}
    )
    prepare(layout, (ROOT,))
    assert who_reads(files) == {NOBODY, DAEMON, GAMES}


@pytest.mark.parametrize(("task", "admitted"), [(IMAGE, set()), (ROOT, {NOBODY, DAEMON, GAMES})])
def test_directories_of_the_version_before_are_closed_where_no_running_task_can_notice(
    data_dir, task, admitted
):
    layout = AllocLayout(data_dir / "alloc", "id")
    files = filled(layout, task)
    layout.root.chmod(0o711)
    prepare(layout, (task,))
    assert who_reads(files) == admitted
    tear_down(layout)
    assert who_reads([layout.data / "file"]) == set()


def test_a_file_system_without_access_lists_serves_too(data_dir, caplog):
    (data_dir / "plain").mkdir()
    subprocess.run(["mount", "-t", "ramfs", "ramfs", data_dir / "plain"], check=True)
    (data_dir / "plain").chmod(0o711)
    layout = AllocLayout(data_dir / "plain", "id")
    assert who_reads(filled(layout, OWN)) == {NOBODY, DAEMON, GAMES}
    assert "does not support ACLs" in caplog.text
    remove(layout)
    assert who_reads(filled(layout, IMAGE)) == set()
    remove(layout)


async def test_a_user_that_the_job_file_computes_is_admitted(data_dir):
    script = 'id -u > "$NOMAD_SECRETS_DIR/id" && cat "$NOMAD_SECRETS_DIR/id" > "$NOMAD_TASK_DIR/id"'
    task = make_task(
        driver="raw_exec", config={"command": "/bin/sh", "args": ["-c", script]}, user="${meta.worker}"
    )
    server = Server()
    async with running(data_dir, server, raw_exec=True, meta={"worker": "nobody"}):
        alloc_id = server.place(make_job(task, type=JobType.BATCH))
        await server.status(alloc_id, ClientStatus.COMPLETE)
        assert (data_dir / "alloc" / alloc_id / "web/local/id").read_text() == f"{NOBODY}\n"


async def test_ended_allocations_of_the_version_before_are_closed_at_the_start(data_dir):
    server = Server()
    job = make_job(make_task(config={"run_for": "0s"}), type=JobType.BATCH)
    async with running(data_dir, server) as agent:
        alloc_id = server.place(job)
        await server.status(alloc_id, ClientStatus.COMPLETE)
        assert agent.runners[alloc_id].core.record.phase == AllocPhase.DONE
    root = data_dir / "alloc" / alloc_id
    root.chmod(0o711)
    server.allocs[alloc_id] = msgspec.structs.replace(server.allocs[alloc_id])
    async with running(data_dir, server) as agent:
        await agent._allocations._scope.drain()
        assert os.stat(root).st_mode & 0o777 == 0o700


def fill_all(alloc_dir):
    filled(AllocLayout(alloc_dir, "id"), ROOT, OWN, IMAGE)


def prepare_and_tear_down(alloc_dir):
    layout = AllocLayout(alloc_dir, "id")
    prepare(layout, (ROOT, OWN, IMAGE))
    check_places(layout.task("image"))
    tear_down(layout)


def test_an_agent_that_is_not_root_keeps_its_own_to_itself(data_dir):
    os.chown(data_dir / "alloc", DAEMON, DAEMON)
    layout = AllocLayout(data_dir / "alloc", "id")
    as_user(DAEMON, fill_all, data_dir / "alloc")
    assert who_reads([layout.data / "file", layout.local("image") / "file"]) == {DAEMON}
    # a container has made a directory its own; the agent is restarted, and the task too
    layout.local("image").chmod(0o700)
    os.chown(layout.local("image"), 0, 0)
    as_user(DAEMON, prepare_and_tear_down, data_dir / "alloc")
