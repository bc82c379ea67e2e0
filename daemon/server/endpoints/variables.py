"""Variables.* and Keyring.*: settings and secrets for jobs, their locks, and the keys that encrypt them."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable

from daemon.api import variables as m
from daemon.api.base import Empty, Query
from daemon.model.errors import Unavailable
from daemon.model.variable import (
    Variable,
    check_items,
    check_lock,
    check_path,
)
from daemon.rpc.dispatch import Caller, Dispatcher, require
from daemon.server.context import ServerContext
from daemon.server.leader import Leader
from daemon.server.queries import blocking, namespace_of, page
from daemon.server.variables.encrypter import Encrypter
from daemon.server.variables.key_rotation import shown
from daemon.state.commands.variables import (
    VariableAcquire,
    VariableDelete,
    VariablePut,
    VariableRelease,
)


class VariableEndpoints:
    """Handlers about variables."""

    def __init__(self, context: ServerContext, encrypter: Encrypter, leader: Callable[[], Leader]) -> None:
        self._context = context
        self._encrypter = encrypter
        self._leader = leader

    def register_in(self, dispatcher: Dispatcher) -> None:
        """Register the handlers."""
        dispatcher.serve(m.VARIABLE_LIST, self.list)
        dispatcher.serve(m.VARIABLE_GET, self.get)
        dispatcher.serve(m.VARIABLE_PUT, self.put)
        dispatcher.serve(m.VARIABLE_DELETE, self.delete)
        dispatcher.serve(m.VARIABLE_ACQUIRE, self.acquire)
        dispatcher.serve(m.VARIABLE_RELEASE, self.release)
        dispatcher.serve(m.VARIABLE_RENEW, self.renew)
        dispatcher.serve(m.ROOT_KEY_LIST, self.keys)
        dispatcher.serve(m.ROOT_KEY_ROTATE, self.rotate)
        dispatcher.serve(m.ROOT_KEY_REMOVE, self.remove)

    async def list(self, request: Query, caller: Caller) -> m.VariableListResponse:
        """The variables of a namespace, or of all of them (`*`), without their items."""
        state, wanted = self._context.state, namespace_of(request.namespace)

        def read() -> m.VariableListResponse:
            found = state.variables.below(request.prefix.lstrip("/"), None if wanted == "*" else wanted)
            rows, token = page(found, lambda each: "\0".join(each.key), request)
            stubs = tuple(each.stub for each in rows)
            return m.VariableListResponse(
                index=max(state.table_index("variables"), 1), variables=stubs, next_token=token
            )

        return await blocking(self._context, request, read, "variables")

    async def get(self, request: m.VariableGetRequest, caller: Caller) -> m.VariableGetResponse:
        """One variable with its items."""
        namespace, path = namespace_of(request.namespace), check_path(request.path)
        variables = self._context.state.variables

        def read() -> m.VariableGetResponse:
            sealed = variables.get(namespace, path)
            return m.VariableGetResponse(
                index=max(variables.index(namespace, path), 1),
                variable=self._encrypter.open(sealed) if sealed is not None else None,
            )

        return await blocking(self._context, request, read, ("variables", (namespace, path)))

    async def put(self, request: m.VariablePutRequest, caller: Caller) -> Empty:
        """Write a variable. Raises: InvalidInput; Conflict, when it was changed or is locked."""
        check_items(request.items)
        variable = Variable(
            namespace=namespace_of(request.namespace),
            path=check_path(request.path),
            items=request.items,
            jobs=request.jobs,
        )
        if not self._context.state.variables.root_keys:
            # in a task of its own: the identity of this write belongs to the entry with the variable
            await asyncio.ensure_future(self._leader().keeper.ensure_key())
        changes = await self._context.propose(
            VariablePut(
                time_ns=self._context.clock.now_ns(),
                variable=self._encrypter.seal(variable),
                check_index=request.check_index,
                lock_id=request.lock_id,
            )
        )
        return Empty(index=changes.index)

    async def delete(self, request: m.VariableDeleteRequest, caller: Caller) -> Empty:
        """Remove a variable. Raises: Conflict, when it was changed or is locked."""
        changes = await self._context.propose(
            VariableDelete(
                time_ns=self._context.clock.now_ns(),
                namespace=namespace_of(request.namespace),
                path=check_path(request.path),
                check_index=request.check_index,
                lock_id=request.lock_id,
            )
        )
        return Empty(index=changes.index)

    async def acquire(self, request: m.VariableAcquireRequest, caller: Caller) -> Empty:
        """Lock a variable. Raises: Conflict, when somebody else holds its lock."""
        require(request.lock.id, "an id for the lock")
        check_lock(request.lock)
        changes = await self._context.propose(
            VariableAcquire(
                time_ns=self._context.clock.now_ns(),
                namespace=namespace_of(request.namespace),
                path=check_path(request.path),
                lock=request.lock,
            )
        )
        return Empty(index=changes.index)

    async def release(self, request: m.VariableReleaseRequest, caller: Caller) -> Empty:
        """Unlock a variable. Raises: NotFound, when this lock is not held any more."""
        changes = await self._context.propose(
            VariableRelease(
                time_ns=self._context.clock.now_ns(),
                namespace=namespace_of(request.namespace),
                path=check_path(request.path),
                lock_id=require(request.lock_id, "the id of the lock"),
            )
        )
        return Empty(index=changes.index)

    async def renew(self, request: m.VariableRenewRequest, caller: Caller) -> Empty:
        """Keep a lock. Raises: NotFound, Conflict."""
        lock_id = require(request.lock_id, "the id of the lock")
        self._leader().locks.renew(namespace_of(request.namespace), check_path(request.path), lock_id)
        return Empty(index=self._context.state.index)

    async def keys(self, request: Query, caller: Caller) -> m.RootKeyListResponse:
        """The keys that encrypt variables, without the keys themselves."""
        variables = self._context.state.variables
        return m.RootKeyListResponse(
            index=max(variables.root_keys_index, 1),
            keys=tuple(shown(variables.root_keys)),
            variables=dict(Counter(each.key_id for each in variables.below("") if each.data)),
        )

    async def remove(self, request: m.RootKeyRemoveRequest, caller: Caller) -> Empty:
        """Forget an old key. Raises: NotFound; Conflict, when it is in use."""
        await self._leader().keeper.remove(require(request.id, "the id of the key"))
        return Empty(index=self._context.state.variables.root_keys_index)

    async def rotate(self, request: m.RootKeyRotateRequest, caller: Caller) -> Empty:
        """Encrypt all variables with a new key, and forget the old one."""
        if not self._context.state.variables.root_keys:
            raise Unavailable("there are no variables yet, so there is no key to replace")
        await self._leader().keeper.rotate()
        return Empty(index=self._context.state.variables.root_keys_index)
