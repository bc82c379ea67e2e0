"""Node.BriefInstance and Node.AskStore: what the instances of a database ask through their nodes.

Theory: an instance names no database and no member. Both follow from its allocation, so it can change only its own
record, and speak only for the data that it runs on.
"""

from contextlib import suppress

from daemon.api import catalog as api
from daemon.model.alloc import Allocation
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, NotFound
from daemon.model.storage.database import (
    LEASE_S,
    Acquire,
    Change,
    Database,
    Initialize,
    Renew,
    Reply,
    changed,
)
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import authenticate
from daemon.server.controllers.databases.controller import TABLE
from daemon.server.endpoints.base import Endpoints
from daemon.state.commands import DatabaseChange
from daemon.state.state import State

_WAIT_MAX_S = LEASE_S / 3


def find_instance(
    state: State, request: api.InstanceRequest | api.ArchiveReport
) -> tuple[Allocation, Database, str]:
    """The allocation, its database and its member. Raises: NotFound, PermissionDenied."""
    node = authenticate(state, request.node_id, request.secret_id)
    alloc = state.alloc(request.alloc_id)
    row = state.databases.of_alloc(alloc) if alloc is not None and alloc.node_id == node.id else None
    if alloc is None or row is None:
        raise NotFound("the servers have no database for this allocation")
    if not (member := state.databases.member_of(row, alloc)):
        raise NotFound("the volume of this allocation was replaced")
    return alloc, row, member


class DatabaseStoreEndpoints(Endpoints):
    """The handlers."""

    @handles(api.NODE_BRIEF_INSTANCE)
    async def brief(self, request: api.InstanceRequest, call: Call) -> api.BriefingResponse:
        """Raises: NotFound, Unavailable."""
        _, row, member = find_instance(self._context.state, request)
        assert row.secret is not None
        return api.BriefingResponse(
            member=member, password=self._encrypter.open_secret(TABLE, row.key, row.secret)
        )

    @handles(api.NODE_ASK_STORE)
    async def ask(self, request: api.InstanceRequest, call: Call) -> api.InstanceResponse:
        """Read or change the store. Raises: NotFound, Unavailable."""
        context, ask = self._context, request.ask
        if ask.change is not None or not ask.wait_s:
            # a server that has been deposed must neither renew a lease nor show an old record
            await context.read_barrier()
        alloc, row, member = find_instance(self._context.state, request)
        leases = self._leader().databases.leases[row.key]
        leases.hear(member, ask.position, context.clock.mono_s())
        is_refused = ask.change is not None and not await self._change(alloc, row, member, ask.change)
        if ask.change is None and ask.wait_s > 0 and row.modify_index <= ask.after_index:
            await context.waiters.wait((TABLE,), min(ask.wait_s, _WAIT_MAX_S))
        _, row, member = find_instance(self._context.state, request)
        positions = {name: at for name, at in leases.positions.items() if name in row.store.members}
        reply = Reply(
            is_refused=is_refused, member=member, store=row.store, index=row.modify_index, positions=positions
        )
        return api.InstanceResponse(index=row.modify_index, reply=reply)

    async def _change(self, alloc: Allocation, row: Database, member: str, change: Change) -> bool:
        """Whether it was made. Raises: Unavailable."""
        context = self._context
        store = changed(row.store, member, change, context.state.index + 1)
        if store is not None and isinstance(change, Acquire | Renew) and row.store.leader == member:
            return self._leader().databases.leases[row.key].renew(row.store, context.clock.mono_s())
        if store is None or (isinstance(change, Acquire) and alloc.terminal):
            return False
        if store == row.store:
            return True
        job = context.state.job(row.namespace, row.job_id)
        is_founding = isinstance(change, Initialize) and bool(change.system_id)
        evaluations = (context.evaluation(job, Trigger.QUEUED_ALLOCS),) if job and is_founding else ()
        with suppress(Conflict):
            await context.propose(
                DatabaseChange(
                    time_ns=context.clock.now_ns(),
                    key=row.key,
                    member=member,
                    change=change,
                    evaluations=evaluations,
                )
            )
            return True
        return False
