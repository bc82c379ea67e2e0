"""Event.Subscribe: the events of the topics that a reader asks for and may see.

Theory: a reader that may read services but no jobs is a proxy. It gets no past events, because the list of services
does not tell the past either. Wherever a reader of services misses events, it gets SERVICES_CHANGED instead.
"""

import asyncio
from collections.abc import Iterator

from daemon.api import catalog as api
from daemon.api.output import readable
from daemon.model.base import encode
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import Job
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.plain_values import visible_job
from daemon.server.context import ServerContext
from daemon.server.endpoints.base import Endpoints
from daemon.server.events.catalog import TOPICS, Found
from daemon.server.events.topics import Topics
from daemon.server.queries import namespace_of
from daemon.server.time_of_day import shown
from daemon.state.changes import Changes

#: seconds without an event after which an empty frame is sent.
HEARTBEAT_S = 10.0
#: log entries whose events a reader without an index gets first.
RECENT_ENTRIES = 100
TOPICS_MAX = 256
#: a larger entry is sent in several frames, so that the credit of a stream bounds its memory.
_FRAME_BYTES = 64 * 1024


class EventEndpoints(Endpoints):
    """The handler of Event.Subscribe."""

    @handles(api.EVENT_SUBSCRIBE)
    async def subscribe(self, request: api.SubscribeRequest, call: Call) -> None:
        """Send EventBatch frames. Raises: PermissionDenied, also later; Conflict, if the reader has missed events."""
        if len(request.topics) > TOPICS_MAX:
            raise InvalidInput(f"a stream may have at most {TOPICS_MAX} topics")
        context = self._context
        reader = _Reader(self._context, request, call)
        reader.authorize()
        sent_index = await self._begin(request, reader)
        while True:
            seen = context.index_signal.value
            if sent_index < self._kept_after():
                sent_index = await self._skip_to_present(reader, sent_index)
            for changes in self._parts.changes.since(sent_index):
                await reader.send_entry(changes)
                sent_index = changes.index
            sent_index = max(sent_index, seen)
            await context.index_signal.wait_past(seen, reader.heartbeat_in_s())
            reader.authorize()
            if reader.heartbeat_in_s() <= 0:
                await reader.send(sent_index)

    def _kept_after(self) -> int:
        return self._parts.changes.complete_after(self._context.state.index)

    async def _begin(self, request: api.SubscribeRequest, reader: _Reader) -> int:
        """Send the first frame. Returns the index after which the reader's events begin."""
        if reader.is_proxy:
            # with -1, a new proxy always begins with SERVICES_CHANGED
            sent_index = request.index - 1 if request.is_resumed else -1
            return await self._skip_to_present(reader, sent_index)
        if request.is_resumed:
            sent_index = request.index - 1
        elif request.index:
            # an index that the cluster has not reached yet does not keep new events from the reader
            asked = min(request.index - 1, self._context.state.index)
            sent_index = max(asked, self._kept_after())
        else:
            sent_index = max(self._parts.changes.before_last(RECENT_ENTRIES), self._kept_after())
        await reader.send(sent_index)
        return sent_index

    async def _skip_to_present(self, reader: _Reader, sent_index: int) -> int:
        """Skip the events after `sent_index`, and send SERVICES_CHANGED if services were among them.

        Returns the current index. Raises: Conflict, unless the reader follows only services.
        """
        if not reader.wants_only_services:
            raise Conflict(
                f"the events after index {sent_index} are no longer kept: read the state, then subscribe again"
            )
        state = self._context.state
        index = state.index
        services_index = max(state.table_index("services"), state.restored_index)
        if services_index > sent_index:
            await reader.send(index, api.SERVICES_CHANGED, index=max(services_index, 1))
        else:
            await reader.send(index)
        return index


class _Reader:
    """One subscriber."""

    def __init__(self, context: ServerContext, request: api.SubscribeRequest, call: Call) -> None:
        self._context = context
        self._call = call
        self._topics = Topics(request.topics)
        self._names = {each.partition(":")[0] for each in request.topics or ("*",)}
        self._namespace = namespace_of(request.namespace)
        self._sent_s = context.clock.mono_s()
        self.wants_only_services = self._names == {"Service"}
        self.is_proxy = self.wants_only_services and not call.rights.has_somewhere("read-job")

    def authorize(self) -> None:
        """Raises PermissionDenied, unless the caller has the capability of each topic that it names."""
        for name in sorted(self._names):
            capability = TOPICS[name].capability if name in TOPICS else "read-job"
            self._call.require_list(capability, self._namespace)

    def heartbeat_in_s(self) -> float:
        return self._sent_s + HEARTBEAT_S - self._context.clock.mono_s()

    async def send(self, sent_index: int, *events: api.Event, index: int = 0) -> None:
        """Send one frame, with events of the log entry `index`. The reader then has all up to `sent_index`."""
        await self._call.stream.send(
            encode(api.EventBatch(index=index, events=events, next_index=sent_index + 1))
        )
        self._sent_s = self._context.clock.mono_s()
        # a reader that catches up must not delay the server's other work
        await asyncio.sleep(0)

    async def send_entry(self, changes: Changes) -> None:
        """Send the events of one log entry. Only its last frame marks the entry as complete."""
        events: list[api.Event] = []
        size = 0
        for event in self._events(changes):
            if size > _FRAME_BYTES:
                await self.send(changes.index - 1, *events, index=changes.index)
                events = []
                size = 0
            events.append(event)
            size += len(event.row)
        if events:
            await self.send(changes.index, *events, index=changes.index)

    def _events(self, changes: Changes) -> Iterator[api.Event]:
        has_event_in_other_namespace = False
        for name, topic in TOPICS.items():
            if not self._topics.has(name):
                continue
            for found in topic.find(changes):
                if not any(self._topics.want(name, key) for key in (found.key, *found.filter_keys)):
                    continue
                if not self._may_see(topic.capability, found):
                    continue
                if found.namespace and self._namespace not in ("*", found.namespace):
                    has_event_in_other_namespace = True
                    continue
                yield api.Event(
                    topic=name,
                    type=found.type,
                    key=found.key,
                    namespace=found.namespace,
                    filter_keys=found.filter_keys,
                    is_deleted=found.is_deleted,
                    row=encode(shown(self._visible(found.make()), self._context.state.calendar)),
                )
        if has_event_in_other_namespace and self.is_proxy:
            # a proxy may watch without a namespace, and then read the services of any
            yield api.SERVICES_CHANGED

    def _visible(self, row: object) -> object:
        if isinstance(row, Job):
            return visible_job(row, self._call.rights, self._context.state)
        return readable(row, self._call.rights)

    def _may_see(self, capability: str, found: Found) -> bool:
        rights = self._call.rights
        if capability == "self:read":
            # an event about a namespace is visible to callers with any right in that namespace
            return rights.has_any(found.key)
        if capability == "list-variables":
            return rights.has_variable(capability, found.namespace, found.key, found.make().jobs)
        return rights.has(capability, found.key if capability == "read-node-pool" else found.namespace)
