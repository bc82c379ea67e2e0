"""Backup targets for servers in virtual time, where restic cannot run."""

from contextlib import contextmanager
from io import BytesIO
from types import SimpleNamespace
from unittest.mock import patch

from daemon.server.controllers.volumes import repositories, state_backups
from daemon.server.endpoints.storage import backup_targets


class IdleRestic:
    """Accepts all that the leader writes, and keeps nothing."""

    def __init__(self, access):
        pass

    async def snapshots(self):
        return []

    async def _do_nothing(self, *_, **__):
        return None

    prepare = open = check = back_up_file = set_other_passwords = _do_nothing


@contextmanager
def idle_storage():
    async def no_uploads(*_):
        return ""

    async def at_once(work, *arguments):
        return work(*arguments)

    share = SimpleNamespace(mark=lambda path, _: f"{path}/marker", dies_with_machine=lambda *_: False)
    with (
        patch.multiple(repositories, directory=share, in_thread=at_once),
        patch.object(state_backups, "Restic", IdleRestic),
        patch.object(state_backups.StateBackups, "_store_uploads", no_uploads),
        patch.object(state_backups, "_as_file", lambda snapshot: BytesIO()),
        patch.object(backup_targets, "Restic", IdleRestic),
    ):
        yield
