"""Database.Status and Database.Handover."""

import shlex

from daemon.api import catalog as api
from daemon.health import wal_archives
from daemon.health.databases import node_names, verdict_of
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.storage.database import FOLLOWING, Database, Handover
from daemon.model.wording import some_names
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.databases.controller import TABLE
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.state.commands import DatabaseHandover
from daemon.state.state import State
from plugins.sizes import size


def _rows(state: State, job: Job, group_name: str) -> list[Database]:
    """Raises: NotFound."""
    groups = (group for group in job.task_groups if group_name in ("", group.name))
    rows = list(filter(None, (state.databases.get(job, group) for group in groups)))
    if not rows:
        name = f"{job.id}/{group_name}" if group_name else job.id
        raise NotFound(
            f"{name} has no database that encamp looks after; `encamp help postgres` shows how to add one"
        )
    return rows


def only_database(state: State, job: Job, group_name: str) -> Database:
    """Raises: NotFound, InvalidInput."""
    row, *others = _rows(state, job, group_name)
    if others:
        raise InvalidInput(
            f"name one of {some_names([f'{each.job_id}/{each.group}' for each in (row, *others)])}"
        )
    return row


class DatabaseEndpoints(Endpoints):
    """The handlers."""

    def _lag_bytes(self, row: Database, member: str) -> int | None:
        positions = self._leader().databases.leases[row.key].positions
        if member not in positions or row.store.primary not in positions:
            return None
        return max(0, positions[row.store.primary] - positions[member])

    @handles(api.DATABASE_STATUS)
    @blocks_on(TABLE)
    def status(self, request: api.DatabaseQuery, call: Call) -> api.DatabaseResponse:
        """Raises: NotFound."""
        rows = _rows(self._context.state, call.target, request.group)
        index = max(row.modify_index for row in rows)
        return api.DatabaseResponse(index=index, databases=tuple(map(self._status, rows)))

    def _status(self, row: Database) -> api.DatabaseStatus:
        state, store = self._context.state, row.store
        alloc_ids = {state.databases.member_of(row, each): each.id for each in state.databases.instances(row)}
        instances = (
            api.InstanceStatus(
                node_name=name,
                alloc_id=alloc_ids.get(member, ""),
                is_primary=member == store.primary,
                activity=store.activity(member),
                is_safe=store.is_safe(member),
                lag_bytes=self._lag_bytes(row, member) if member in store.members else None,
                timeline=store.members[member].timeline if member in store.members else 0,
            )
            for member, name in node_names(state, row).items()
        )
        verdict = verdict_of(state, row)
        wall_ns = self._context.clock.wall_ns()
        from_ns = wal_archives.restorable_from_ns(state, row, wall_ns)
        until_ns = max(from_ns, self._leader().databases.archived_ns(row))
        failure = wal_archives.problem_of(state, row)
        return api.DatabaseStatus(
            group=row.group,
            is_writable=verdict.is_writable,
            is_protected=verdict.is_protected,
            verdict=verdict.text,
            restorable_from_ns=from_ns,
            restorable_until_ns=until_ns if from_ns else 0,
            earlier_from_ns=wal_archives.earlier_from_ns(state, row, wall_ns),
            archive_problem=failure or wal_archives.why_no_period(state, row),
            is_archive_failing=bool(failure),
            superseded=tuple(sorted(volume.name for volume in state.databases.superseded(row))),
            instances=tuple(sorted(instances, key=lambda each: (not each.is_primary, each.node_name))),
        )

    @handles(api.DATABASE_HANDOVER)
    async def handover(self, request: api.HandoverRequest, call: Call) -> api.HandoverResponse:
        """Ask Patroni for a switchover or, with `force`, a promotion. Raises: NotFound, InvalidInput, Conflict."""
        state = self._context.state
        row = only_database(state, call.target, request.group)
        names = node_names(state, row)
        able = self._promotable(row) if request.force else row.store.successors
        candidates = [member for member in able if request.node in ("", names.get(member))]
        if not candidates:
            where = f" on {request.node}" if request.node else ""
            raise Conflict(f"no standby{where} can take over. {verdict_of(state, row).text}")
        loss = self._loss(row, candidates[0], names)
        answer = api.HandoverResponse(group=row.group, node_name=names[candidates[0]], loss=loss)
        if not request.dry_run:
            handover = Handover(leader=row.store.leader, candidate=candidates[0])
            now_ns = self._context.clock.now_ns()
            await self._commit(
                DatabaseHandover(
                    time_ns=now_ns, key=row.key, handover=handover, leader_index=row.store.leader_index
                )
            )
        return answer

    def _promotable(self, row: Database) -> list[str]:
        """The running standbys, the one with most of the log first. Raises: Conflict."""
        store = row.store
        if store.leader:
            target = shlex.quote(f"{row.job_id}/{row.group}")
            raise Conflict(f"the primary still holds its lock; `encamp db switchover {target}` loses nothing")
        positions = self._leader().databases.leases[row.key].positions
        running = (name for name in store.members if store.activity(name) in FOLLOWING)
        return sorted(running, key=lambda member: (not store.is_safe(member), -positions.get(member, 0)))

    def _loss(self, row: Database, member: str, names: dict[str, str]) -> str:
        if row.store.is_safe(member):
            return ""
        lag_bytes = self._lag_bytes(row, member)
        amount = f", at least {size(lag_bytes)} of the log" if lag_bytes else ""
        return (
            f"the commits that only {names.get(row.store.primary, 'the former primary')} has{amount}. If it returns, "
            "its data is kept as a superseded volume. Switch that machine off first: cut off from the others, "
            "it goes on writing"
        )
