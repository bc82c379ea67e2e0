"""The handlers that list, get and delete the objects of a `Resource`.

Theory: the permission of an operation says who may call it at all. Which objects the caller then sees differs by kind,
so `visible` has no default. Lists are filtered before they are paged.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Any

from daemon.api.base import Empty, Query, Write
from daemon.api.operation import Operation
from daemon.api.resource import PlainResource, Resource, payload, with_payload
from daemon.model.errors import NotFound
from daemon.rpc.dispatch import Call, Handler
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.queries import blocking, page
from daemon.state.commands.resources import PLAIN_COMMANDS, delete_command
from daemon.state.table import Table


class ResourceEndpoints(Endpoints, ABC):
    """Serves the four operations of `resource`. A subclass marks the handlers of further ones with `@handles`."""

    resource: Resource[Any]
    #: the field by which lists are sorted; "": the key.
    order = ""

    def handlers(self) -> list[tuple[Operation[Any, Any], Handler]]:
        """For the dispatcher."""
        of = self.resource
        return [(of.list, self.list_), (of.get, self.get), (of.put, self.put), (of.delete, self.delete)]

    # ---- what differs by kind ----

    @abstractmethod
    def visible(self, request: Any, call: Call) -> Iterable[Any]:
        """The stored objects that the caller may see, in any order."""

    def find(self, key: str, call: Call) -> Any:
        """The object that the caller wants to read or delete. Raises: NotFound, also for one that is not visible."""
        rows = self.visible(Query(), call)
        return self._found(next((each for each in rows if self.resource.key_of(each) == key), None), key)

    def listed(self, row: Any) -> Any:
        """A stored object as a list has it."""
        return self.shown(row)

    def shown(self, row: Any) -> Any:
        """A stored object as `get` answers it."""
        return row

    @abstractmethod
    async def put(self, request: Any, call: Call) -> Any:
        """Check and write an object."""

    # ---- the same for all kinds ----

    async def list_(self, request: Query, call: Call) -> Any:
        """One page of the visible objects."""
        return await blocking(
            self._context,
            request,
            lambda: self._list_answer(self.visible(request, call), request),
            self.resource.topic,
        )

    async def get(self, request: Query, call: Call) -> Any:
        return await blocking(
            self._context,
            request,
            lambda: self._answer(self.find(payload(request), call)),
            self.resource.topic,
        )

    async def delete(self, request: Write, call: Call) -> Empty:
        """Raises: NotFound, and what the apply rule refuses."""
        return await self._delete(self.resource.key_of(self.find(payload(request), call)))

    @property
    def _table(self) -> Table[str, Any]:
        return self._context.state.table(self.resource.table)

    @property
    def _index(self) -> int:
        return max(1, self._context.state.table_index(self.resource.topic))

    def _found(self, row: Any, key: str, **details: Any) -> Any:
        """Return `row`, the result of looking up `key`. Raises: NotFound, if it is None."""
        if row is None:
            noun = self.resource.noun
            command = self.resource.command
            raise NotFound(f"{noun} not found: {key[:140]!r}; `encamp {command} list` lists them", **details)
        return row

    def _page(self, rows: Iterable[Any], request: Query) -> tuple[Sequence[Any], str]:
        order = attrgetter(self.order or self.resource.key)
        found = (each for each in rows if self.resource.key_of(each).startswith(request.prefix))
        return page(sorted(found, key=order), order, request)

    def _list_answer(self, rows: Iterable[Any], request: Query) -> Any:
        taken, token = self._page(rows, request)
        answer = self.resource.list.response
        return answer(
            index=self._index, next_token=token, **with_payload(answer, tuple(map(self.listed, taken)))
        )

    def _answer(self, row: Any) -> Any:
        answer = self.resource.get.response
        # built-in objects are not stored, and have no index
        return answer(index=max(1, row.modify_index), **with_payload(answer, self.shown(row)))

    async def _delete(self, key: str) -> Empty:
        command = delete_command(self.resource, key, self._context.clock.now_ns())
        return await self._commit(command)


class PlainEndpoints(ResourceEndpoints):
    """All handlers of a plain resource."""

    resource: PlainResource[Any]

    def __init__(self, parts: Parts, resource: PlainResource[Any]) -> None:
        super().__init__(parts)
        self.resource = resource

    def visible(self, request: Any, call: Call) -> Iterable[Any]:
        """Whoever has the permission of the operation sees all objects."""
        return self._table.values()

    async def put(self, request: Any, call: Call) -> Empty:
        """Create or replace an object. Raises: InvalidInput."""
        row = payload(request)
        self.resource.validate(row)
        command = PLAIN_COMMANDS[self.resource.table].put(time_ns=self._context.clock.now_ns(), row=row)
        return await self._commit(command)
