"""A task plants links, pipes and devices wherever it can write; the agent neither follows, opens nor waits for them."""

import os
import stat
import threading
from contextlib import suppress
from pathlib import Path

import msgspec
import pytest

from daemon.api.disks import Position
from daemon.fetch.order import OUT
from daemon.model.enums import ClientStatus, JobType
from daemon.model.errors import EncampError
from daemon.model.job import DispatchPayload
from daemon.model.runs.payload import pack_payload
from daemon.model.template import Template
from daemon.node.artifacts import staging
from daemon.node.disk import transfer
from daemon.node.disk.contain import list_directory, open_file
from daemon.node.disk.layout import AllocLayout
from daemon.node.disk.prepare import TaskDirs, move_sticky, prepare, remove, tear_down
from daemon.node.disk.volumes import show
from daemon.node.runner.hooks.payload import write_payload
from daemon.node.serve.logs import LogReader
from daemon.node.templates import files
from plugins import mounts
from plugins.driver import Capabilities, DriverError, Mount
from plugins.folder import Folder
from plugins.logs.rotate import RotatingFile
from tests.support.nodekit import Server, make_job, make_task, running
from tests.support.supervisorkit import descriptors
from tests.system.node.test_processes import read_logs

pytestmark = pytest.mark.root

TASKS = (TaskDirs(name="web"), TaskDirs(name="image", isolated=True))
#: opening it fails with ENXIO, which no other way of refusing it gives: no driver has this number.
NO_DEVICE = os.makedev(4000, 1)

TRAPS = {
    "link to a file": lambda path, outside: path.symlink_to(outside / "file"),
    "link to a directory": lambda path, outside: path.symlink_to(outside / "directory"),
    "link to nothing": lambda path, outside: path.symlink_to(outside / "new"),
    "other name of a file": lambda path, outside: path.hardlink_to(outside / "file"),
    "pipe": lambda path, outside: os.mkfifo(path),
    "character device": lambda path, outside: os.mknod(path, 0o666 | stat.S_IFCHR, NO_DEVICE),
    "block device": lambda path, outside: os.mknod(path, 0o666 | stat.S_IFBLK, NO_DEVICE),
}


def write_log(layout, outside):
    log = RotatingFile(str(layout.logs), "web.stdout", files_max=3, file_max_bytes=100)
    try:
        log.write(b"words")
    finally:
        log.close()


def read_log(layout, outside):
    reader = LogReader(layout.root, "web", "stdout")
    try:
        reader.seek(0, "start")
        reader.read()
    finally:
        reader.close()


def read_file(layout, outside):
    list_directory(layout.root, "web/local")
    os.close(open_file(layout.root, "web/local/in/file"))


def show_volumes(layout, outside):
    for read_only in (False, True):
        wanted = (Mount(host_path=str(outside / "volume"), task_path="local/in/file", read_only=read_only),)
        show(wanted, layout.task("web"), Capabilities(), "raw_exec")


def take_over(layout, outside):
    after = AllocLayout(layout.root.parent, "after")
    prepare(after, TASKS)
    try:
        move_sticky(layout, after, ("web", "image"))
    finally:
        remove(after)


def put_artifact(layout, outside):
    with staging.staging(layout, "web", -1, -1) as folder:
        with folder.reach((OUT, "in"), make=0o755) as inner:
            inner.write("file", b"fetched")
        staging.put(folder, layout, ("web", "local"))


def render(layout, outside):
    owner = (65534, 65534)
    files.write_file(layout, "web", "local/in/file", "text", Template(), owner)
    files.write_file(layout, "image", "secrets/file", "text", Template(), owner)


def send_disk(layout, outside):
    page = transfer.read_page(layout, ("web", "image"), Position())
    # a second name of a file is that file, and a task can only make one for files that it may write
    assert (outside / "file").stat().st_nlink > 1 or all(each.data != b"precious" for each in page.pieces)


WORK = {
    "an artifact": put_artifact,
    "a template": render,
    "the source of a template": lambda layout, _: files.read_file(layout, "web", "local/in/file"),
    "sending its data": send_disk,
    "a payload": lambda layout, _: write_payload(layout, "web", "in/file", b"payload"),
    "volumes": show_volumes,
    "the directories again": lambda layout, _: prepare(layout, TASKS),
    "writing a log": write_log,
    "reading a log": read_log,
    "reading a file": read_file,
    "taking over its data": take_over,
    "the end": lambda layout, _: tear_down(layout),
    "removal": lambda layout, _: remove(layout),
}
PLACES = (
    "web/local/in/file",
    "web/local/in",
    "web/local",
    "web/tmp",
    "image/secrets",
    "alloc/data",
    "alloc/tmp",
    "alloc/logs",
    "alloc/logs/web.stdout.0",
)


@pytest.fixture
def outside(tmp_path_factory):
    """Files of somebody else, which must stay exactly as they are."""
    found = tmp_path_factory.mktemp("outside")
    (found / "file").write_text("precious")
    (found / "directory").mkdir(mode=0o700)
    (found / "directory" / "file").write_text("precious")
    (found / "directory" / "web.stdout.0").write_text("precious")
    (found / "volume").mkdir()
    return found


def picture(root: Path) -> dict[str, object]:
    """Everything about a tree that must not change."""
    return {
        str(path): (path.lstat().st_mode, path.lstat().st_uid, path.is_file() and path.read_bytes())
        for path in sorted([root, *root.rglob("*")])
    }


def plant(layout: AllocLayout, place: str, trap: str, outside: Path) -> None:
    """Put a trap at a place, as a task could that may write everywhere in its allocation."""
    path = layout.root / place
    mounts.unmount_below(path)
    with Folder.at(layout.root) as root, root.reach(place.split("/")[:-1], make=0o777) as parent:
        with suppress(FileNotFoundError):
            parent.remove(path.name)
    TRAPS[trap](path, outside)


def in_time(work, *args) -> None:
    """Do it in a thread that may hang; only errors that are meant for people may come out."""
    errors: list[BaseException] = []

    def run():
        try:
            work(*args)
        except OSError, DriverError, EncampError:
            pass
        except BaseException as error:
            errors.append(error)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    thread.join(10)
    assert not thread.is_alive(), "it waits for what a task has planted"
    assert errors == []


@pytest.mark.parametrize("work", WORK, ids=str)
@pytest.mark.parametrize("trap", TRAPS, ids=str)
def test_nothing_planted_is_followed_opened_or_waited_for(data_dir, outside, trap, work):
    before = picture(outside)
    held = descriptors()
    for place in PLACES:
        layout = AllocLayout(data_dir, "before")
        prepare(layout, TASKS)
        plant(layout, place, trap, outside)
        in_time(WORK[work], layout, outside)
        assert picture(outside) == before, place
        remove(layout)
        assert not layout.root.exists()
    assert picture(outside) == before
    assert not descriptors() - held


def test_a_payload_takes_the_place_of_what_is_no_directory(data_dir, outside):
    layout = AllocLayout(data_dir, "before")
    for trap in TRAPS:
        prepare(layout, TASKS)
        plant(layout, "web/local/in/file", trap, outside)
        write_payload(layout, "web", "in/file", b"payload")
        assert (layout.local("web") / "in" / "file").read_bytes() == b"payload"
        assert os.listdir(layout.local("web") / "in") == ["file"]
        remove(layout)


async def test_a_task_that_plants_a_pipe_for_its_next_attempt_harms_itself_at_most(data_dir):
    script = 'cat "$NOMAD_TASK_DIR/in"; rm "$NOMAD_TASK_DIR/in"; mkfifo "$NOMAD_TASK_DIR/in"; exit 1'
    task = make_task(
        driver="raw_exec",
        config={"command": "/bin/sh", "args": ["-c", script]},
        dispatch_payload=DispatchPayload(file="in"),
    )
    job = msgspec.structs.replace(make_job(task, type=JobType.BATCH), payload=pack_payload(b"payload\n"))
    server = Server()
    async with running(data_dir, server, raw_exec=True) as agent:
        # more than the threads that an agent has for its disk would wait for ever
        allocs = [server.place(job) for _ in range(8)]
        for alloc_id in allocs:
            await server.status(alloc_id, ClientStatus.FAILED)
            assert await read_logs(agent, alloc_id) == "payload\n" * 3
