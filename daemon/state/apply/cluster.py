"""Apply: the start of a cluster, its servers, their settings, and changes of the time of day. Pure."""

from msgspec.structs import replace

from daemon.model.errors import Conflict, InvalidInput
from daemon.state import since
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands import AuthoritySet
from daemon.state.commands.cluster import (
    AutopilotConfigSet,
    CalendarStep,
    ClusterInit,
    EntryDiscard,
    FeatureLevelSet,
    LaunchesReplan,
    MembersSet,
    Noop,
    ServersForget,
    ServerUpsert,
)
from daemon.state.migrate import migrate
from daemon.state.volumes import Volumes


@applies(ClusterInit)
def apply_cluster_init(draft: Draft, command: ClusterInit) -> None:
    """Set the cluster's id, once; or a new one, when it continues without its lost servers."""
    known = draft.tables.cluster_id
    if known not in ("", command.cluster_id, command.replaces):
        draft.changes.result = Conflict(
            f"the cluster is {known}, and cannot become {command.cluster_id}", cluster_id=known
        )
        return
    if command.replaces and draft.tables.feature_level >= since.PAUSES:
        draft.put(draft.tables.backup_writer, Volumes(draft.tables).writer)
    draft.set_cluster_id(command.cluster_id)
    for server in command.servers:
        draft.upsert(draft.tables.servers, server)
    if command.replaces:
        draft.tables.restored_index = draft.index
        draft.is_reset = True
    if command.servers:
        migrate(draft, min(server.feature_level for server in command.servers))
    if not known:
        draft.tables.guards_ports = draft.tables.feature_level >= since.GUARDED_PORTS


@applies(MembersSet)
def apply_members(draft: Draft, command: MembersSet) -> None:
    """Store the new members of the consensus."""
    draft.set_members(command.members)


@applies(ServerUpsert)
def apply_server(draft: Draft, command: ServerUpsert) -> None:
    """Store the record that a server gave of itself."""
    draft.upsert(draft.tables.servers, command.server)


@applies(ServersForget)
def apply_servers_forget(draft: Draft, command: ServersForget) -> None:
    """Remove servers that are gone."""
    for server_id in command.ids:
        draft.remove(draft.tables.servers, server_id)


@applies(FeatureLevelSet)
def apply_feature_level(draft: Draft, command: FeatureLevelSet) -> None:
    """Allow newer log entries from here on, and convert the data."""
    migrate(draft, command.level)


@applies(AutopilotConfigSet)
def apply_autopilot(draft: Draft, command: AutopilotConfigSet) -> None:
    """Replace the settings; with `check_index`, only if they have not changed since."""
    config, stored = command.config, draft.tables.autopilot
    times = (
        config.last_contact_threshold_ns,
        config.server_stabilization_time_ns,
        config.replaced_server_threshold_ns,
        config.dead_server_last_contact_threshold_ns,
    )
    if min(times) <= 0 or config.max_trailing_logs < 1 or config.min_quorum < 0:
        draft.changes.result = InvalidInput(
            "the autopilot's durations and max_trailing_logs must be positive, and min_quorum must not be negative"
        )
    elif command.check_index not in (None, stored.modify_index):
        draft.changes.result = Conflict(
            f"the autopilot's settings are at index {stored.modify_index}, not {command.check_index}: "
            "they were changed meanwhile; read them again",
            modify_index=stored.modify_index,
        )
    else:
        draft.set_autopilot(
            replace(config, create_index=stored.create_index or draft.index, modify_index=draft.index)
        )


@applies(EntryDiscard)
def apply_entry_discard(draft: Draft, command: EntryDiscard) -> None:
    """Only the index changes: the consensus has kept the entry from the state."""


@applies(Noop)
def apply_noop(draft: Draft, command: Noop) -> None:
    """Only the index changes."""


@applies(AuthoritySet)
def apply_authority(draft: Draft, command: AuthoritySet) -> None:
    """Remember or forget whom this region copies from."""
    if command.authority is None:
        draft.remove(draft.tables.copied_from, "")
    else:
        draft.put(draft.tables.copied_from, command.authority)


@applies(CalendarStep)
def apply_calendar_step(draft: Draft, command: CalendarStep) -> None:
    """From that time on, people see times with another offset."""
    draft.tables.calendar = draft.tables.calendar.since(command.from_ns, command.ahead_ns)


@applies(LaunchesReplan)
def apply_launches_replan(draft: Draft, command: LaunchesReplan) -> None:
    """Launches with a time that is now in the future must not delay what is due now."""
    for namespace, job_id, next_ns in command.jobs:
        row = draft.tables.launches.get((namespace, job_id))
        if row is not None and row.next_ns:
            last_ns = min(row.last_ns, command.day_ns)
            draft.put(
                draft.tables.launches,
                replace(row, last_ns=last_ns, next_ns=next_ns, modify_index=draft.index),
            )
