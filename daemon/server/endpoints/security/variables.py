"""Variables.* and Keyring.*: settings and secrets for jobs, their locks, and the keys that encrypt them."""

from collections import Counter

from daemon.api import catalog as api
from daemon.api.base import Empty, Query
from daemon.api.rights import variable_name
from daemon.model.errors import Unavailable
from daemon.model.security.variable import (
    SealedVariable,
    Variable,
    check_items,
    check_lock,
    check_path,
)
from daemon.rpc.dispatch import Call, handles, require
from daemon.server.controllers.key_rotation import shown
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import blocking, check_namespace, namespace_of, page, written_stub
from daemon.state.commands.variables import (
    VariableAcquire,
    VariableDelete,
    VariablePut,
    VariableRelease,
)


class VariableEndpoints(Endpoints):
    """Handlers about variables."""

    @handles(api.VARIABLE_LIST)
    async def list(self, request: Query, call: Call) -> api.VariableListResponse:
        """The variables of a namespace, or of all of them (`*`), without their items."""
        state = self._context.state
        wanted = namespace_of(request.namespace)
        if call.rights.has_any(wanted) or call.rights.has(
            "list-variables", variable_name(wanted, request.prefix)
        ):
            # to any other caller, the list is empty whether or not the namespace exists
            check_namespace(state, request, call)

        def read() -> api.VariableListResponse:
            found = state.variables.below(request.prefix.lstrip("/"), None if wanted == "*" else wanted)
            visible = (
                each for each in found if call.rights.has_variable("list-variables", *each.key, each.jobs)
            )
            rows, token = page(visible, lambda each: "\0".join(each.key), request)
            stubs = tuple(each.stub for each in rows)
            return api.VariableListResponse(
                index=max(state.table_index("variables"), 1), variables=stubs, next_token=token
            )

        return await blocking(self._context, request, read, "variables")

    @handles(api.VARIABLE_GET)
    async def get(self, request: api.VariableGetRequest, call: Call) -> api.VariableGetResponse:
        """One variable with its items."""
        namespace = namespace_of(request.namespace)
        path = check_path(request.path)
        variables = self._context.state.variables

        def read() -> api.VariableGetResponse:
            sealed = variables.get(namespace, path)
            return api.VariableGetResponse(
                index=max(variables.index(namespace, path), 1),
                variable=self._encrypter.open(sealed) if sealed is not None else None,
            )

        return await blocking(self._context, request, read, ("variables", (namespace, path)))

    @handles(api.VARIABLE_PUT)
    async def put(self, request: api.VariablePutRequest, call: Call) -> api.VariableWriteResponse:
        """Write a variable. Raises: InvalidInput; Conflict, when it was changed or is locked."""
        sealed = await self._sealed(request, request.jobs)
        changes = await self._context.propose(
            VariablePut(
                time_ns=self._context.clock.now_ns(),
                variable=sealed,
                keeps_jobs=request.keeps_jobs,
                check_index=request.check_index,
                lock_id=request.lock_id,
            )
        )
        return self._written(request, changes.index)

    async def _sealed(
        self, request: api.VariablePutRequest | api.VariableAcquireRequest, jobs: tuple[str, ...] = ()
    ) -> SealedVariable:
        """Check and encrypt the variable of a request. Raises: InvalidInput."""
        check_items(request.items)
        variable = Variable(
            namespace=namespace_of(request.namespace),
            path=check_path(request.path),
            items=request.items,
            jobs=jobs,
        )
        await self._tokens.need_key()
        return self._encrypter.seal(variable)

    def _written(self, request: api.Write, index: int) -> api.VariableWriteResponse:
        return api.VariableWriteResponse(
            index=index, variable=written_stub(self._context.state, request, index)
        )

    @handles(api.VARIABLE_DELETE)
    async def delete(self, request: api.VariableDeleteRequest, call: Call) -> Empty:
        """Remove a variable. Raises: Conflict, when it was changed or is locked."""
        return await self._commit(
            VariableDelete(
                time_ns=self._context.clock.now_ns(),
                namespace=namespace_of(request.namespace),
                path=check_path(request.path),
                check_index=request.check_index,
                lock_id=request.lock_id,
            )
        )

    @handles(api.VARIABLE_ACQUIRE)
    async def acquire(self, request: api.VariableAcquireRequest, call: Call) -> api.VariableWriteResponse:
        """Lock a variable. Raises: Conflict, when somebody else holds its lock."""
        require(request.lock.id, "an id for the lock")
        check_lock(request.lock)
        items = await self._sealed(request) if request.items else None
        changes = await self._context.propose(
            VariableAcquire(
                time_ns=self._context.clock.now_ns(),
                namespace=namespace_of(request.namespace),
                path=check_path(request.path),
                lock=request.lock,
                items=items,
            )
        )
        return self._written(request, changes.index)

    @handles(api.VARIABLE_RELEASE)
    async def release(self, request: api.VariableReleaseRequest, call: Call) -> api.VariableWriteResponse:
        """Unlock a variable. Raises: NotFound, when this lock is not held any more."""
        changes = await self._context.propose(
            VariableRelease(
                time_ns=self._context.clock.now_ns(),
                namespace=namespace_of(request.namespace),
                path=check_path(request.path),
                lock_id=require(request.lock_id, "the id of the lock"),
            )
        )
        return self._written(request, changes.index)

    @handles(api.VARIABLE_RENEW)
    async def renew(self, request: api.VariableRenewRequest, call: Call) -> api.VariableWriteResponse:
        """Keep a lock. Raises: NotFound, Conflict."""
        lock_id = require(request.lock_id, "the id of the lock")
        state = self._context.state
        key = (namespace_of(request.namespace), check_path(request.path))
        self._leader().locks.renew(*key, lock_id)
        stored = state.variables.get(*key)
        return api.VariableWriteResponse(index=state.index, variable=stored.stub if stored else None)

    @handles(api.ROOT_KEY_LIST)
    async def keys(self, request: api.RootKeyListRequest, call: Call) -> api.RootKeyListResponse:
        """The keys that encrypt variables, without the keys themselves."""
        if request.ensure:
            await self._tokens.need_key()
        variables = self._context.state.variables
        return api.RootKeyListResponse(
            index=max(variables.root_keys_index, 1),
            keys=tuple(shown(variables.root_keys)),
            variables=dict(Counter(each.key_id for each in variables.below("") if each.data)),
        )

    @handles(api.ISSUER_GET)
    async def issuer(self, request: Query, call: Call) -> api.IssuerResponse:
        """The issuer of the identities of tasks."""
        return api.IssuerResponse(index=1, issuer=self._context.oidc_issuer)

    @handles(api.ROOT_KEY_REMOVE)
    async def remove(self, request: api.IdWrite, call: Call) -> Empty:
        """Forget an old key. Raises: NotFound; Conflict, when it is in use."""
        await self._leader().key_rotation.remove(require(request.id, "the id of the key"))
        return Empty(index=self._context.state.variables.root_keys_index)

    @handles(api.ROOT_KEY_ROTATE)
    async def rotate(self, request: api.Write, call: Call) -> Empty:
        """Encrypt all variables with a new key, and forget the old one."""
        if not self._context.state.variables.root_keys:
            raise Unavailable("there are no variables yet, so there is no key to replace")
        await self._leader().key_rotation.rotate()
        return Empty(index=self._context.state.variables.root_keys_index)
