"""Says in words whether a replicated database could lose a machine, and what to do if not. Pure."""

import shlex
from typing import NamedTuple

from daemon.model.alloc import Allocation
from daemon.model.monitoring.condition import Phase
from daemon.model.storage.database import Activity, Database
from daemon.model.wording import some_names
from daemon.state.state import State

_OF_STANDBY = {
    Activity.STOPPED: "is starting",
    Activity.CLONING: "is copying the data",
    Activity.WAITING: "gets nothing from the primary",
    Activity.STREAMING: "is catching up",
    Activity.WRITING: "is giving up its role",
    Activity.DIVERGED: "waits for a new volume",
}
_UNLOGGED = " but the rows of UNLOGGED tables, as would a restart; `ALTER TABLE ... SET LOGGED` keeps them"


class Verdict(NamedTuple):
    is_writable: bool
    #: it has the standby that it asks for, if any.
    is_protected: bool
    text: str


def node_names(state: State, row: Database) -> dict[str, str]:
    """By member."""
    nodes = {member: state.node(volume.node_id) for member, volume in state.databases.volumes(row).items()}
    return {
        member: node.name if node is not None else "a node that is gone" for member, node in nodes.items()
    }


def verdict_of(state: State, row: Database) -> Verdict:
    store, names = row.store, node_names(state, row)
    target = shlex.quote(f"{row.job_id}/{row.group}")
    logs = f"`encamp logs {target}` shows why"
    if not store.system_id:
        return Verdict(False, False, f"The database has not started with its standby setting yet; {logs}.")
    if not store.is_writable and (job := state.job(row.namespace, row.job_id)) is not None and job.stop:
        return Verdict(
            False, False, f"Its job is stopped; `encamp job start {shlex.quote(job.id)}` starts it."
        )
    if not store.is_writable:
        return Verdict(False, False, _without_primary(row, names, target))
    if successors := store.successors:
        ready = some_names([names.get(member, member) for member in successors])
        exception = _UNLOGGED if store.members[store.leader].has_unlogged_rows else ""
        return Verdict(True, True, f"A failover to {ready} would lose nothing{exception}.")
    group = state.databases.group(row)
    if group is not None and group.postgres is not None and not group.postgres.standby:
        return Verdict(True, True, "It asks for no standby, so it waits for its machine if that fails.")
    is_strict = group is not None and group.postgres is not None and group.postgres.strict
    effect = "Commits wait for a standby" if is_strict else "The primary has the only copy of new commits"
    standbys = [
        f"the standby on {name} {_of_standby(state, row, member, logs)}"
        for member, name in sorted(names.items())
        if member != store.leader
    ]
    if not standbys:
        return Verdict(
            not is_strict,
            False,
            f"{effect}, and no other node can take a standby; add one, or free disk space.",
        )
    return Verdict(not is_strict, False, f"{effect}: {', '.join(standbys)}.")


def _of_standby(state: State, row: Database, member: str, logs: str) -> str:
    """What keeps it from taking over."""
    store, databases = row.store, state.databases
    if store.is_full(member):
        return "has a full disk; free some space"
    if member in store.members:
        activity = store.activity(member)
        return f"{_OF_STANDBY[activity]}; {logs}" if activity is Activity.WAITING else _OF_STANDBY[activity]
    node = state.node(databases.volumes(row)[member].node_id)
    if node is None or node.lost:
        return "is down with its machine; after five minutes, another node gets one if it can"
    own = [alloc for alloc in databases.instances(row) if databases.member_of(row, alloc) == member]
    if not own:
        return f"waits to be placed; if that lasts, `encamp why {shlex.quote(row.job_id)}` says why"
    return _OF_STANDBY[Activity.STOPPED] if any(map(_is_starting, own)) else f"does not run; {logs}"


def _is_starting(alloc: Allocation) -> bool:
    condition = alloc.condition
    return condition is None or (condition.phase is Phase.STARTING and condition.crash is None)


def _without_primary(row: Database, names: dict[str, str], target: str) -> str:
    store = row.store
    if any(store.is_safe(member) and not store.is_full(member) for member in store.members):
        return "There is no primary now, and an instance that has all commits is about to take over."
    safe = [name for member, name in sorted(names.items()) if store.is_safe(member)]
    awaited = "No instance is known to have all commits"
    if safe:
        awaited = f"It waits for {some_names(safe)}, which has all commits"
    if any(store.is_safe(member) for member in store.members):
        awaited += ", but a full disk"
    return f"There is no primary. {awaited}; `encamp db promote -force {target}` goes on with another."
