"""Status.*, System.* and Event.*."""

from functools import partial

from daemon.api import catalog as api
from daemon.model.base import to_json
from daemon.model.errors import Unavailable
from daemon.model.server import UNOPENED_ADDRESS
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.plain_values import visible_job
from daemon.server.controllers.gc.rules import Ages
from daemon.server.endpoints.base import Endpoints
from daemon.server.events.topics import StreamEvent, Topics, events_of

#: seconds without an event after which a heartbeat `{}` is sent.
HEARTBEAT_S = 10.0


class SystemEndpoints(Endpoints):
    """Handlers of Status.*, System.*, Event.*."""

    @handles(api.STATUS_LEADER)
    async def leader(self, request: api.Query, call: Call) -> api.LeaderResponse:
        """The leader's address, and those of its peers."""
        state = self._context.state
        leader = self._parts.directory.leader_address()
        if not leader and self._context.is_leader():
            leader = UNOPENED_ADDRESS
        # a server that is alone has no record
        peers = {leader.removeprefix("tcp://"), *(each.rpc_address for each in state.servers())}
        return api.LeaderResponse(index=state.index, leader=leader, peers=tuple(sorted(filter(None, peers))))

    @handles(api.SYSTEM_GC)
    async def gc(self, request: api.Write, call: Call) -> api.Empty:
        """Delete everything that has ended, whatever its age."""
        await self._leader().gc.collect(Ages.now())
        return api.Empty(index=self._context.state.index)

    @handles(api.EVENT_STREAM)
    async def events(self, request: api.EventStreamRequest, call: Call) -> None:
        """Send JSON lines, one batch for each log entry: `{"Index": n, "Time": ns, "Events": [...]}`.

        `{}` is a heartbeat.
        """
        index = request.index
        topics = Topics(request.topics)
        while True:
            seen = self._context.index_signal.value
            if self._parts.changes.lost(index):
                raise Unavailable(
                    f"events after index {index} are no longer kept: read the state, then start at 0"
                )
            for changes in self._parts.changes.since(index):
                index = changes.index
                calendar = self._context.state.calendar
                visible = partial(visible_job, rights=call.rights, state=self._context.state)
                events = [
                    each for each in events_of(changes, topics, calendar, visible) if _may_see(each, call)
                ]
                if events:
                    batch = {"Index": index, "Time": calendar.day_ns(changes.time_ns), "Events": events}
                    await call.stream.send(to_json(batch) + b"\n")
            index = max(index, seen)
            if not await self._context.index_signal.wait_past(seen, HEARTBEAT_S):
                await call.stream.send(b"{}\n")


def _may_see(event: StreamEvent, call: Call) -> bool:
    return call.rights.has("node:read") if event.topic == "Node" else call.may_see(event.namespace)
