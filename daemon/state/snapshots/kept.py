"""What a restore of the state must not take back: the data on nodes, its passwords, and deleted tokens. Pure."""

from collections.abc import Collection
from contextlib import suppress

from msgspec.structs import replace

from daemon.model.errors import InvalidInput, NotFound
from daemon.model.security.acl import MANAGEMENT, Sealed
from daemon.model.storage.snapshots import BackupWriter
from daemon.state.commands.cluster import RestoreEnd
from daemon.state.tables import Tables
from daemon.state.uploads import Uploads
from daemon.state.volumes import Volumes


def keep_present(old: Tables, new: Tables, command: RestoreEnd) -> None:
    """Change `new`, which still has the id of the cluster that saved it. Raises: InvalidInput."""
    ours, theirs = Volumes(old).writer, Volumes(new).writer
    is_same = new.cluster_id == old.cluster_id or theirs.id == ours.id
    # a recovered cluster that returns to another state of its predecessor
    is_continued = is_same or (theirs.id in ours.predecessors and not ours.is_rehearsal)
    if command.is_rehearsal:
        if not ours.is_rehearsal and (is_same or len(old.jobs)):
            raise InvalidInput(
                "a rehearsal would stop the jobs of this cluster; nothing was changed. Use a new cluster on a spare "
                "machine, with the same cluster key"
            )
        _stop_jobs(new, command.rehearsed_jobs)
    if is_continued:
        _keep_volumes(old, new, is_same=is_same)
        _keep_repositories(old, new)
        _keep_uploads_of_snapshots(old, new)
    if is_same and not command.revives_tokens:
        _keep_tokens(old, new)
    new.backup_writer.put("", _writer(ours, theirs, is_same=is_same, is_rehearsal=command.is_rehearsal))
    for room in list(new.reserved_room.values()):
        new.reserved_room.pop(room.key)


def _writer(ours: BackupWriter, theirs: BackupWriter, *, is_same: bool, is_rehearsal: bool) -> BackupWriter:
    if is_same or theirs.id in ours.predecessors:
        return replace(ours, is_rehearsal=is_rehearsal)
    predecessors = tuple(each for each in (theirs.id, *theirs.predecessors) if each != ours.id)
    return BackupWriter(id=ours.id, predecessors=predecessors, is_rehearsal=is_rehearsal)


def _stop_jobs(new: Tables, spared: Collection[tuple[str, str]]) -> None:
    for namespace, job_id in spared:
        if (namespace, job_id) not in new.jobs:
            raise InvalidInput(
                f"the snapshot has no job {job_id!r} in namespace {namespace!r}; nothing was changed"
            )
    for job in list(new.jobs.values()):
        if job.key not in spared and not job.stop:
            new.put_job(replace(job, stop=True))


def _keep_volumes(old: Tables, new: Tables, *, is_same: bool) -> None:
    """The records say where the data is now, and the restored jobs follow them."""
    present = {volume.id: volume for volume in old.volumes.values()}
    moved_to = {}
    for volume in list(new.volumes.values()):
        if volume.id in present:
            moved_to[volume.key] = present[volume.id].node_id
        # the directory of one that was only deregistered may still exist
        if volume.id in present or (is_same and volume.copy_of):
            new.volumes.pop(volume.key)
    for volume in present.values():
        new.volumes.put(volume.key, volume)
        space = old.namespaces.get(volume.namespace)
        if space is not None and volume.namespace not in new.namespaces:
            quota = space.quota if space.quota in new.quotas else ""
            new.namespaces.put(space.name, replace(space, quota=quota))
    for row in list(new.bindings.values()):
        bindings = tuple(
            replace(each, node_id=moved_to.get((row.namespace, each.volume, each.node_id), each.node_id))
            for each in row.bindings
        )
        new.bindings.put((row.namespace, row.job_id), replace(row, bindings=bindings))
    for row in old.bindings.values():
        if (row.namespace, row.job_id) not in new.bindings:
            new.bindings.put((row.namespace, row.job_id), row)


def _keep_repositories(old: Tables, new: Tables) -> None:
    for row in old.backup_repositories.values():
        new.backup_repositories.put(row.key, row)
        _keep_root_key(old, new, row.secret)
    # a target's present location is where the newest backups are
    for target in old.stored["backup_targets"].rows.values():
        new.stored["backup_targets"].rows.put(target.name, target)
        credentials = old.variables.get(("default", target.secrets.strip("/")))
        if credentials is not None and credentials.key not in new.variables:
            new.variables.put(credentials.key, credentials)
            _keep_root_key(old, new, Sealed(key_id=credentials.key_id, data=b""))


def _keep_uploads_of_snapshots(old: Tables, new: Tables) -> None:
    """The snapshots of volumes stay, and so does what they need."""
    for upload in old.uploads.values():
        if not upload.snapshots:
            continue
        with suppress(NotFound):
            if Uploads(new).space(upload.namespace) == Uploads(old).space(upload.namespace):
                new.uploads.put(upload.key, upload)


def _keep_tokens(old: Tables, new: Tables) -> None:
    """A token also keeps its present policies, which may be fewer."""
    had_manager = any(token.type == MANAGEMENT for token in new.tokens.values())
    kept = [token for token in old.tokens.values() if token.accessor_id in new.tokens]
    if had_manager and not any(token.type == MANAGEMENT for token in kept):
        kept += [token for token in old.tokens.values() if token.type == MANAGEMENT]
    for token in list(new.tokens.values()):
        new.tokens.pop(token.accessor_id)
    for token in kept:
        new.tokens.put(token.accessor_id, token)
        _keep_root_key(old, new, token.secret)


def _keep_root_key(old: Tables, new: Tables, secret: Sealed | None) -> None:
    if secret is not None and (key := old.root_keys.get(secret.key_id)) is not None:
        new.root_keys.put(key.id, key)
