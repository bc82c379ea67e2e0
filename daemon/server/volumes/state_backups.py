"""The controller that stores snapshots of the cluster's state in backup targets.

Theory: the repository has a random password, like that of a volume, and one more for each cluster key in use. So the
cluster key alone opens it, and a rotation can add the new key even after the old one is gone. A snapshot is also taken
when a password or a root key is new, because a recovery needs those.
"""

from __future__ import annotations

import logging
import tempfile
from pathlib import Path
from typing import IO

from daemon.aio.threads import in_thread
from daemon.consensus.snapshot_file import FileWriter
from daemon.model.backup import BackupRepository, state_folder
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError
from daemon.server.context import ServerContext
from daemon.server.controller import Controller
from daemon.server.variables.encrypter import Encrypter
from daemon.server.volumes.repositories import Repositories
from daemon.state.changes import Changes
from daemon.state.commands import BackupRepositoryUpdate
from daemon.state.snapshots.snapshot import StateSnapshot

log = logging.getLogger("encamp.backup")

_KEEP = {"last": 24, "daily": 30}
_RETRY_S = 300.0


class StateBackups(Controller):
    """Idle unless a target has a `snapshot_interval`."""

    topics = ("backup_targets", "variables", "volumes")
    log = log
    failure = "storing the state in a backup target failed and will be retried"

    def __init__(self, context: ServerContext, repositories: Repositories, encrypter: Encrypter) -> None:
        super().__init__(context)
        self._repositories = repositories
        self._encrypter = encrypter
        #: target -> the index of the last attempt, and when the next one is due.
        self._tried: dict[str, tuple[int, float]] = {}

    def observe(self, changes: Changes) -> None:
        """Wake for targets and, while one takes snapshots, for keys and passwords."""
        if "backup_targets" in changes.tables or (
            self._tried and {"variables", "volumes"} & {*changes.tables}
        ):
            self.wake()

    async def reconcile(self) -> float | None:
        """Take the snapshots that are due."""
        context, state = self._context, self._context.state
        targets = [each for each in state.table("backup_targets").values() if each.snapshot_interval_ns]
        self._tried = {each.name: self._tried.get(each.name, (0, 0.0)) for each in targets}
        for target in targets:
            row = await self._repositories.ensure(
                BackupRepository(target=target.name, folder=state_folder(context.region))
            )
            credentials = state.variables.get("default", target.secrets.strip("/"))
            needed = max(
                target.modify_index,
                credentials.modify_index if credentials else 0,
                state.variables.root_keys_index,
                *(each.create_index for each in state.volumes.repositories.values()),
            )
            index, due_s = self._tried[target.name]
            if needed > index or context.clock.mono_s() >= due_s:
                index, wait_s = state.index, target.snapshot_interval_ns / NS_PER_S
                try:
                    snapshots, why = await self._store(row), ""
                except (EncampError, OSError) as error:
                    log.error("cannot store the state in backup target %s: %s", target.name, error)
                    snapshots, why, wait_s = None, str(error), min(wait_s, _RETRY_S)
                self._tried[target.name] = index, context.clock.mono_s() + wait_s
                await context.propose(
                    BackupRepositoryUpdate(
                        time_ns=context.clock.now_ns(), key=row.key, snapshots=snapshots, error=why
                    )
                )
        return min(
            (max(0.0, due_s - context.clock.mono_s()) for _, due_s in self._tried.values()), default=None
        )

    async def _store(self, row: BackupRepository) -> dict[str, int]:
        from daemon.restic.client import STATE_FILE, Restic, WrongPassword, state_password

        restic = Restic(self._repositories.access(row))
        passwords = [state_password(each) for each in self._encrypter.wrapping_keys]
        try:
            await restic.prepare()
        except WrongPassword as error:
            raise WrongPassword(
                f"{error.message}. It has the state of another cluster: restore that with `encamp operator snapshot "
                "fetch`, or use another location"
            ) from None
        # not through a pipe: if this server died, restic would store a truncated file as the newest snapshot
        with await in_thread(_as_file, self._context.state.snapshot()) as file:
            await restic.back_up_file(STATE_FILE, file)
        await restic.set_other_passwords(passwords)
        await restic.prune(_KEEP)
        return await restic.snapshots()


def _as_file(snapshot: StateSnapshot) -> IO[bytes]:
    with tempfile.TemporaryDirectory() as folder, FileWriter(path := Path(folder, "state")) as writer:
        for piece in snapshot.pieces():
            writer.add(piece)
        writer.finish()
        return path.open("rb")
