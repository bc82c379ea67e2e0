"""Gives volumes their `backup` blocks, for `volume create` and for the release of a project."""

from collections.abc import Mapping

from msgspec.structs import replace

from daemon.jobspec.rules.volumes import check_volume
from daemon.jobspec.validate import errors
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.storage.backup_policy import BackupPolicy, default_policy
from daemon.model.storage.volume import READY, DynamicVolume
from daemon.rpc.dispatch import Call
from daemon.server.context import ServerContext
from daemon.server.controllers.volumes.placement import changed
from daemon.server.controllers.volumes.repositories import find_target
from daemon.state.state import State


def require_valid(state: State, volume: DynamicVolume, call: Call) -> None:
    """The caller must have the rights that its backups take. Raises: InvalidInput, PermissionDenied."""
    if problems := errors(check_volume(volume)):
        raise InvalidInput(f'volume "{volume.name}" is not valid: {"; ".join(map(str, problems))}')
    if volume.backup is None:
        return
    find_target(state, volume.backup.target)
    for capability in volume.backup.capabilities:
        call.require(capability, volume.namespace)
    if volume.backup.rehearse:
        call.require("host-volume-restore", volume.namespace)


def with_default_policy(state: State, new: DynamicVolume, wall_ns: int) -> DynamicVolume:
    """A volume that encamp creates is backed up, if there is no doubt where to."""
    targets = list(state.table("backup_targets").values())
    if len(targets) != 1 or not new.plugin_id or state.feature_level < BackupPolicy.newer["is_default"]:
        return new
    return replace(
        new, backup=default_policy(targets[0].name), backup_tried_ns=wall_ns, awaits_first_backup=True
    )


def with_policies(
    context: ServerContext, namespace: str, policies: Mapping[str, BackupPolicy], call: Call
) -> tuple[DynamicVolume, ...]:
    """The records of these volumes, by name, with their new blocks. Raises: EncampError."""
    records = []
    for name, policy in sorted(policies.items()):
        named = (each for each in context.state.volumes.all() if each.key[:2] == (namespace, name))
        stored = next((each for each in named if not each.is_standby), None)
        if stored and stored.backup and stored.owner == policy.project and policy.only_softens(stored.backup):
            # an unchanged project needs no further right. If its volume is busy, the next submission does this
            if stored.state == READY and not stored.step:
                records.append(replace(stored, backup=policy))
            continue
        call.require("host-volume-create", namespace)
        if stored is None:
            raise NotFound(f'nothing was released: volume "{name}" was deleted meanwhile; try again')
        if stored.state != READY:
            raise Conflict(
                f'nothing was released: volume "{name}" is {stored.state}, and its backups cannot change'
            )
        wanted = replace(
            stored, backup=policy, backup_tried_ns=context.clock.wall_ns(), awaits_first_backup=True
        )
        require_valid(context.state, replace(wanted, host_path="") if wanted.plugin_id else wanted, call)
        records.append(changed(stored, wanted))
    return tuple(records)
