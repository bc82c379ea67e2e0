"""The repositories of backups: creates their passwords, and hands out what restic needs to open them."""

import asyncio
import re
from pathlib import PurePath

from msgspec.structs import replace

from daemon.aio.threads import in_thread
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.scopes import DEFAULT
from daemon.model.storage.backup import (
    PROVES_STORAGE_SINCE,
    BackupRepository,
    BackupTarget,
    ExpectedStorage,
    RepositoryAccess,
    check_credentials,
    location_of,
    state_folder,
)
from daemon.model.storage.volume import DynamicVolume
from daemon.rpc.dispatch import Call
from daemon.server.auth.tokens import TokenStore
from daemon.server.context import ServerContext
from daemon.state.commands import BackupRepositoryCreate, BackupRepositoryUpdate
from daemon.state.state import State
lazy from daemon.restic import directory

_TABLE = "backup_repositories"


def repository_of(volume: DynamicVolume, target: str) -> BackupRepository:
    """The record of a volume's repository, without a password."""
    name = re.sub(r"[^\w-]", "_", volume.name)
    return BackupRepository(
        target=target,
        # one level, because restic's REST server allows only two
        folder=f"{volume.namespace}.{name}.{volume.id[:8]}",
        namespace=volume.namespace,
        volume_name=volume.name,
        volume_id=volume.id,
    )


def stored_repository(state: State, volume: DynamicVolume) -> BackupRepository | None:
    """The repository that its `backup` block names."""
    if volume.backup is None:
        return None
    return state.volumes.repositories.get(repository_of(volume, volume.backup.target).key)


def visible_repositories(state: State, call: Call) -> list[BackupRepository]:
    """The repositories, without those of deleted namespaces, which only management tokens see.

    So a namespace does not inherit the backups of an earlier one of its name.
    """

    def is_own(row: BackupRepository) -> bool:
        space = state.scopes.namespace(row.namespace)
        return space is not None and (row.namespace == "default" or space.create_index < row.create_index)

    rows = sorted(state.volumes.repositories.values(), key=lambda row: row.key)
    return rows if call.rights.has("cluster:manage", "") else list(filter(is_own, rows))


def repositories_of(state: State, namespace: str, name: str, call: Call) -> list[BackupRepository]:
    """Those of all volumes that have had this name."""
    rows = visible_repositories(state, call)
    return [row for row in rows if (row.namespace, row.volume_name) == (namespace, name)]


def find_target(state: State, name: str) -> BackupTarget:
    """The backup target with this name. Raises: InvalidInput."""
    targets = state.table("backup_targets")
    target: BackupTarget | None = targets.get(name)
    if target is None:
        known = ", ".join(sorted(each.name for each in targets.values())) or "none"
        raise InvalidInput(
            f"there is no backup target {name!r} (there are: {known}); `encamp backup-target apply` creates one"
        )
    return target


def marker_of(state: State, target: BackupTarget) -> str:
    """The path of the marker in a target's directory; "": the leader has put none there."""
    rows = (row for row in state.volumes.repositories.values() if row.target == target.name and row.marker)
    return next((row.marker for row in rows if PurePath(row.marker).parent == PurePath(target.directory)), "")


def expected_storage(state: State, target: BackupTarget, row: BackupRepository) -> ExpectedStorage:
    """What the writer of a repository must find."""
    if state.feature_level < PROVES_STORAGE_SINCE:
        return ExpectedStorage()
    has_repository = bool(row.snapshots) and not row.may_be_missing
    return ExpectedStorage(marker=marker_of(state, target), has_repository=has_repository)


def same_backup(rows: dict[str, list[BackupRepository]], snapshot: str) -> dict[str, str]:
    """By volume: the snapshots that were taken together with this one, also those of deleted volumes."""
    short_id = snapshot[:8]
    listed = []
    for name, repositories in rows.items():
        listed += [(name, details) for repository in repositories for details in repository.details]
    backup_ids = {details.backup_id for _, details in listed if details.id == short_id and details.backup_id}
    return {
        name: details.id
        for name, details in listed
        if details.backup_id in backup_ids and details.id != short_id
    }


def choose_snapshot(rows: list[BackupRepository], volume: DynamicVolume, snapshot: str) -> BackupRepository:
    """The repository to restore from, among those of the volume's name. Raises: NotFound, InvalidInput."""
    if snapshot and not re.fullmatch("[0-9a-f]{8,64}", snapshot):
        raise InvalidInput(
            f"{snapshot[:80]!r} is not a snapshot id; `encamp volume backups {volume.name}` lists them"
        )
    own = [row for row in rows if row.volume_id == volume.id]
    has_snapshots = any(row.snapshots for row in rows)
    advice = (
        f"; choose one from `encamp volume backups {volume.name}` with -snapshot" if has_snapshots else ""
    )
    if not snapshot and has_snapshots and not any(row.snapshots for row in own):
        raise NotFound(f'volume "{volume.name}" has no backups of its own{advice}')
    # the state may not list the snapshot yet, so the volume's own repositories are the fallback
    candidates = [row for row in rows if snapshot[:8] in row.snapshots] or own
    if not candidates:
        missing = "such snapshot" if snapshot else "backups"
        raise NotFound(f'volume "{volume.name}" has no {missing}{advice}')
    return max(candidates, key=lambda row: (row.newest_ns, row.create_index))


class Repositories:
    """Access to the backup repositories in the state; cheap to make."""

    def __init__(self, context: ServerContext, tokens: TokenStore) -> None:
        self._context = context
        self._ensure_root_key = tokens.need_key
        self._encrypter = tokens.encrypter

    async def ensure(self, wanted: BackupRepository, password: str = "") -> BackupRepository:
        """The stored record. A new one gets this password, or else a random one."""
        context = self._context
        if wanted.key not in context.state.volumes.repositories:
            await self._ensure_root_key()
            secret = self._encrypter.seal_secret(_TABLE, wanted.key, password or context.ids.secret(32).hex())
            command = BackupRepositoryCreate(
                time_ns=context.clock.now_ns(), repository=replace(wanted, secret=secret)
            )
            await self._propose(command)
        return self.get(wanted.key)

    async def _propose(self, command: BackupRepositoryCreate | BackupRepositoryUpdate) -> None:
        # the first entry that a request's task proposes gets the id by which retries of the request are detected.
        # That id must go to the caller's own entry, so this one is proposed from another task
        await asyncio.ensure_future(self._context.propose(command))

    async def mark(self, target: BackupTarget) -> None:
        """Make the directory that this server sees the storage of a target. Raises: Conflict."""
        known = marker_of(self._context.state, target)
        marker = await in_thread(directory.mark, target.directory, known)
        if marker != known:
            row = await self.of_state(target.name)
            now_ns = self._context.clock.now_ns()
            await self._propose(BackupRepositoryUpdate(time_ns=now_ns, key=row.key, marker=marker))

    async def allow_missing(self, row: BackupRepository) -> None:
        """Let the next backup create the repository anew, if it does not find it."""
        now_ns = self._context.clock.now_ns()
        await self._propose(BackupRepositoryUpdate(time_ns=now_ns, key=row.key, may_be_missing=True))

    async def of_state(self, target: str) -> BackupRepository:
        """The stored record of the state's repository in a target."""
        wanted = BackupRepository(target=target, folder=state_folder(self._context.region))
        return await self.ensure(wanted, self.state_password(target))

    def state_password(self, target: str) -> str:
        """The password of the state's repository in a target; "": the cluster has never stored its state.

        A new target gets that of an earlier one, because it may be the same location under another name.
        """
        folder = state_folder(self._context.region)
        rows = [row for row in self._context.state.volumes.repositories.values() if row.folder == folder]
        row = max(rows, key=lambda row: (row.target == target, row.create_index), default=None)
        return self.password(row).password if row is not None else ""

    def get(self, key: str) -> BackupRepository:
        """The repository with this key. Raises: NotFound."""
        if (row := self._context.state.volumes.repositories.get(key)) is None:
            raise NotFound(f"there is no backup repository {key}")
        return row

    def password(self, row: BackupRepository) -> RepositoryAccess:
        """A repository's location and password. If the target was deleted, the location is only the folder."""
        assert row.secret is not None
        target = self._context.state.table("backup_targets").get(row.target)
        return RepositoryAccess(
            location=location_of(target.repository, row.folder) if target else row.folder,
            password=self._encrypter.open_secret(_TABLE, row.key, row.secret),
        )

    def access(self, row: BackupRepository) -> RepositoryAccess:
        """The location, the password and the storage's credentials. Raises: InvalidInput, for a wrong target."""
        return replace(
            self.password(row), environment=self.credentials(find_target(self._context.state, row.target))
        )

    def credentials(self, target: BackupTarget) -> dict[str, str]:
        """The storage's credentials, from the target's variable. Raises: InvalidInput, if that is missing or wrong."""
        if not target.secrets:
            return {}
        sealed = self._context.state.variables.get(DEFAULT, target.secrets.strip("/"))
        if sealed is None:
            raise InvalidInput(
                f"the variable {target.secrets!r} of backup target {target.name!r} does not exist; create it in "
                "the default namespace with `encamp var put`"
            )
        items = self._encrypter.open(sealed).items
        check_credentials(target.secrets, items)
        return items
