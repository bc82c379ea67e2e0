"""The data of an allocation as pages: what arrives, what stays behind, and what a bad page cannot do."""

import asyncio
import os
import stat
from functools import partial

import pytest
from msgspec.structs import replace

from daemon.api.disks import DiskPage, DiskPiece, Position, ReadDiskRequest
from daemon.model.errors import NotFound, Unavailable
from daemon.model.policies import EphemeralDisk
from daemon.node import migration
from daemon.node.disk import transfer
from daemon.node.disk.layout import AllocLayout
from plugins.folder import Folder
from tests.support.allocdirs import copied, old
from tests.support.nodekit import Server, call_node, make_agent, make_job, running, until

__all__ = ["old"]

MIGRATING = make_job(ephemeral_disk=EphemeralDisk(migrate=True))


def tree(top):
    def facts(path):
        if path.is_symlink():
            return os.readlink(path)
        found = path.stat()
        return found.st_mode, found.st_uid, found.st_mtime_ns, path.is_file() and path.read_bytes()

    return {path.relative_to(top): facts(path) for path in (top, *top.rglob("*"))}


@pytest.mark.parametrize("page_bytes", [1, 600, 1500, transfer.PAGE_BYTES])
def test_files_arrive_as_they_were_wherever_pages_end(old, tmp_path, monkeypatch, page_bytes):
    monkeypatch.setattr(transfer, "PAGE_BYTES", page_bytes)
    for name in ("a/b/c", "a.b", "a/empty", "z"):
        (old.data / name).mkdir(parents=True)
    for name, size in (("a/b/c/large", 700_000), ("a/b/none", 0), ("a/b-", 1), ("z/\udcff ü\n", 1 << 17)):
        (old.data / name).write_bytes(os.urandom(size))
        (old.data / name).chmod(0o451)
    (old.data / "link").symlink_to(old.secrets("web"))
    (old.data / "a/b").chmod(0o2550)
    new = copied(old, tmp_path)
    assert tree(new.data) == tree(old.data) and tree(new.local("web")) == tree(old.local("web"))
    assert not new.logs.exists() and not new.secrets("web").exists()


def test_holes_stay_holes_and_pipes_and_setuid_bits_stay_behind(old, tmp_path):
    with (old.data / "sparse").open("wb") as file:
        file.seek(1 << 33)
        file.write(b"middle")
        file.truncate(1 << 34)
    os.mkfifo(old.data / "pipe")
    (old.data / "file").chmod(0o6755)
    new = copied(old, tmp_path)
    with (new.data / "sparse").open("rb") as file:
        facts = os.fstat(file.fileno())
        assert (
            os.pread(file.fileno(), 6, 1 << 33) == b"middle"
            and facts.st_size == 1 << 34
            and facts.st_blocks < 1000
        )
    assert not (new.data / "pipe").exists() and stat.S_IMODE((new.data / "file").stat().st_mode) == 0o755


def test_a_link_in_the_place_of_a_kept_folder_is_not_followed(old, tmp_path):
    old.data.rename(old.root / "aside")
    old.data.symlink_to(old.secrets("web"))
    assert not os.path.lexists(copied(old, tmp_path).data)


def test_pieces_come_in_the_order_that_released_agents_expect(old):
    (old.data / "a").mkdir()
    (old.data / "a/inner").touch()
    (old.data / "a.b").symlink_to("a")
    pieces = transfer.read_page(old, (), Position()).pieces
    assert [b"/".join(piece.at.path[2:]) for piece in pieces] == [b"a/inner", b"a", b"a.b", b"file", b""]
    for number, piece in enumerate(pieces):
        assert transfer.read_page(old, (), piece.at).pieces == pieces[number:]


@pytest.mark.parametrize("kind", [stat.S_IFREG, stat.S_IFCHR, stat.S_IFBLK, stat.S_IFIFO])
def test_no_page_creates_a_special_file_or_a_setuid_program(tmp_path, kind):
    page = DiskPage(pieces=(DiskPiece(at=Position(path=(b"x",)), mode=kind | 0o6755),))
    transfer.write_page(AllocLayout(tmp_path, "new"), page, [])
    assert (tmp_path / "new/x").lstat().st_mode == stat.S_IFREG | 0o755


def test_a_file_that_vanishes_fails_the_page(old, monkeypatch):
    monkeypatch.setattr(Folder, "names", lambda folder: ["vanished"])
    with pytest.raises(FileNotFoundError):
        transfer.read_page(old, (), Position())


def test_a_file_in_the_deepest_allowed_directory_arrives(old, tmp_path):
    names = "d" * (transfer.DEPTH_MAX - 2)
    old.data.joinpath(*names).mkdir(parents=True)
    old.data.joinpath(*names, "file").write_text("deep")
    assert copied(old, tmp_path).data.joinpath(*names, "file").read_text() == "deep"


def test_endless_nesting_is_an_error(old, tmp_path):
    old.data.joinpath(*"d" * transfer.DEPTH_MAX).mkdir(parents=True)
    with pytest.raises(OSError, match="nested more than"):
        copied(old, tmp_path)


@pytest.mark.parametrize("path", [(), (b"..", b"x"), (b"../x",), (b"link", b"x"), (b"link",), (b"a\0",)])
@pytest.mark.parametrize("mode", [stat.S_IFREG, stat.S_IFDIR])
def test_no_page_writes_outside_of_its_directory(tmp_path, path, mode):
    link = DiskPiece(at=Position(path=(b"link",)), mode=stat.S_IFLNK, data=bytes(tmp_path))
    page = DiskPage(pieces=(link, DiskPiece(at=Position(path=path), mode=mode)))
    with pytest.raises((OSError, ValueError)):
        transfer.write_page(AllocLayout(tmp_path, "new"), page, [])
    assert os.listdir(tmp_path) == ["new"]


class Passing(Server):
    """Passes on pages of one file each. `troubles`: what becomes of the next requests; None: they are answered."""

    def __init__(self, old, *troubles):
        super().__init__()
        self.old, self.troubles = old, list(troubles)

    async def on_Node_FetchDisk(self, request):
        trouble = self.troubles.pop(0) if self.troubles else None
        if trouble == "silence":
            await asyncio.Event().wait()
        if trouble is not None:
            raise trouble
        page = transfer.read_page(self.old, ("web",), request.start)
        return replace(page, pieces=page.pieces[:1], next=page.pieces[1].at if page.pieces[1:] else None)


def said(alloc):
    return [event.display_message for event in alloc.task_states["web"].events]


async def test_a_transfer_outlasts_a_lost_connection_and_a_restart_of_the_agent(old, data_dir):
    server = Passing(old, None, Unavailable("away"), None, "silence")
    first = make_agent(data_dir, server)
    await first.start()
    alloc = server.place(MIGRATING, previous_allocation="old")
    await until(lambda: not server.troubles)
    await first.stop(kill_tasks=False)
    async with running(data_dir, server) as agent:
        assert "The data of allocation old has arrived: 9 B" in said(await server.status(alloc, "running"))
        assert (agent.runners[alloc].layout.local("web") / "file").read_text() == "local"
        assert os.listdir(data_dir / "alloc") == [alloc]


async def test_when_the_old_node_dies_midway_the_task_starts_with_an_empty_disk(old, data_dir):
    server = Passing(old, None, None, NotFound("its node is down"))
    async with running(data_dir, server):
        alloc = await server.status(server.place(MIGRATING, previous_allocation="old"), "running")
        assert "Starting without the data of allocation old: its node is down" in said(alloc)
        assert not list((data_dir / "alloc").rglob("file"))


async def test_an_allocation_that_is_stopped_during_the_transfer_leaves_nothing(old, data_dir):
    server = Passing(old, None, "silence")
    async with running(data_dir, server) as agent:
        alloc = server.place(MIGRATING, previous_allocation="old")
        await until(lambda: not server.troubles)
        server.stop(alloc)
        await until(agent.runners[alloc].done.is_set)
        assert not list((data_dir / "alloc").rglob("file"))


async def test_the_old_node_gives_the_data_after_the_end_and_keeps_it_for_a_while(data_dir, monkeypatch):
    server = Server()
    async with running(data_dir, server) as agent:
        read = partial(call_node, agent, "Allocations.ReadDisk")
        alloc = server.place(MIGRATING)
        await server.status(alloc, "running")
        with pytest.raises(Unavailable, match="not terminated"):
            await read(ReadDiskRequest(id=alloc))
        server.stop(alloc)
        await until(lambda: agent.runners[alloc].done.is_set() and agent._reporter.is_told(alloc))
        assert await agent.collect_all() == 0 and (await read(ReadDiskRequest(id=alloc))).pieces
        monkeypatch.setattr(migration, "KEPT_NS", 0)
        await agent.collect_all()
        with pytest.raises(NotFound, match="removed"):
            await read(ReadDiskRequest(id=alloc))


@pytest.mark.parametrize("disk", [EphemeralDisk(sticky=True), EphemeralDisk(migrate=True), EphemeralDisk()])
async def test_a_replacement_waits_for_its_predecessor_and_takes_its_files_if_the_job_says_so(data_dir, disk):
    server, job = Server(), make_job(ephemeral_disk=disk)
    async with running(data_dir, server) as agent:
        first = server.place(job)
        await server.status(first, "running")
        (agent.runners[first].layout.data / "file").touch()
        second = server.place(job, previous_allocation=first)
        await until(lambda: server.allocs[second].task_states)
        server.stop(first)
        started = (await server.status(second, "running")).task_states["web"].started_at_ns
        assert started >= (await server.status(first, "complete")).task_states["web"].finished_at_ns
        keeper = second if disk.sticky or disk.migrate else first
        assert list(data_dir.rglob("file")) == [agent.runners[keeper].layout.data / "file"]
