"""Makes a local copy of a running database's volume, for restic to read, without holding that database still.

Theory: a program in the instance's container writes a base backup as an archive of the volume
(daemon/postgres/base_backup.py). The node unpacks it like an import, where no task can reach it. That may be on the
database's own disk, so the copy is given up while that still has room.
"""

import asyncio
import os
import socket
from collections.abc import Iterator
from typing import Literal

from daemon.aio.futures import all_or_cancel
from daemon.aio.threads import in_thread
from daemon.fetch.compression import Damaged
from daemon.model.errors import Conflict
from daemon.model.storage.volume import DynamicVolume
from daemon.node.services.script import OutputTail
from daemon.node.volumes import archives, files, spool
from daemon.node.volumes.site import Site, User
from daemon.node.volumes.spare_room import spare_bytes
from daemon.postgres.runtime import PYTHON
from plugins.folder import Folder
from plugins.sizes import size

_COMMAND = (*PYTHON, "-m", "daemon.postgres.base_backup")
#: it begins with a checkpoint, which may write all of the server's memory.
_SILENCE_S = 1800.0
_PIECE_BYTES = 1 << 20


class _Output(OutputTail):
    """Passes the archive on, and keeps the complaints."""

    def __init__(self, sending: socket.socket) -> None:
        self._sending = sending

    async def output(self, stream: Literal["stdout", "stderr"], data: bytes) -> None:
        if stream == "stdout":
            await asyncio.get_running_loop().sock_sendall(self._sending, data)
        else:
            await super().output(stream, data)


async def take_base_backup(site: Site, volume: DynamicVolume, source: str, copy: str) -> None:
    """`source`: the volume's directory. `copy`: one to make. Raises: EncampError, DriverError, OSError, ValueError."""
    instances = (user for user in site.users(volume) if user.placed.group.postgres and not user.is_leaving)
    instance = next(instances, None)
    if instance is None:
        raise Conflict("the database does not run; try again when it does", interrupted=True)
    await in_thread(_make_place, source, copy)
    sending, receiving = socket.socketpair()
    with sending, receiving:
        sending.setblocking(False)
        receiving.settimeout(_SILENCE_S)
        await all_or_cancel([_send(instance, sending), in_thread(_unpack, receiving, copy)])


async def _send(instance: User, sending: socket.socket) -> None:
    output = _Output(sending)
    try:
        [task] = (task for task in instance.placed.group.tasks if task.lifecycle is None)
        runner, task_id = instance.running(task.name)
        ended = await runner.driver().exec(task_id, list(_COMMAND), tty=False, io=output)
    finally:
        sending.shutdown(socket.SHUT_WR)
    if not ended.successful:
        complaint = " ".join(output.data.decode(errors="replace").split())[-500:]
        raise Conflict(
            f"the base backup has failed: {complaint or ended.error or 'it was killed'}; "
            f"`encamp logs {instance.placed.alloc.id[:8]}` may show more"
        )


def _make_place(source: str, copy: str) -> None:
    os.makedirs(copy, 0o700)
    # so that the archive goes on from this backup
    spool.open_spool(source).close()
    with Folder.at(source) as root:
        _require_room(copy, sum(facts.st_size for facts in files.sizes(root)))


def _unpack(receiving: socket.socket, copy: str) -> None:
    try:
        archives.import_(copy, _pieces(receiving, copy), is_restricted=True)
    except Damaged as error:
        raise Conflict(f"the base backup is incomplete: {error}; try again") from None


def _pieces(receiving: socket.socket, copy: str) -> Iterator[bytes]:
    """The database may grow meanwhile, and so may whatever else is on the disk."""
    try:
        while piece := receiving.recv(_PIECE_BYTES):
            _require_room(copy, len(piece))
            yield piece
    except TimeoutError:
        raise Conflict(f"the base backup has stalled for {_SILENCE_S:g} s; see the database's log") from None


def _require_room(copy: str, more_bytes: int) -> None:
    disk = os.statvfs(copy)
    free = disk.f_bavail * disk.f_frsize
    if more_bytes + spare_bytes(disk) > free:
        raise Conflict(
            f"a base backup is first copied to the agent's data disk, which has {size(free)} free. It needs "
            f"{size(more_bytes)} more, and must leave {size(spare_bytes(disk))}; free some space, or enlarge the disk"
        )
