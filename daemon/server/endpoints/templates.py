"""What a node asks for its tasks: data of their templates, tokens, and slots for restarts after a template changed.

Theory: a node asks for everything at once, with the index that it knows of each thing, and gets only what is newer. So
one waiting query follows all templates of a node, and a server that lags behind answers with nothing. A node may read
a variable only for an allocation that it runs.
"""

import asyncio
from collections.abc import Sequence

from daemon.api.templates import (
    NODE_ENCRYPTED_ENV,
    NODE_RESTART_SLOT,
    NODE_SOURCES,
    NODE_TOKENS,
    EncryptedEnvResponse,
    Found,
    RestartSlotRequest,
    RestartSlotResponse,
    SourceKind,
    SourcesRequest,
    SourcesResponse,
    TaskQuery,
    TokensRequest,
    TokensResponse,
    Want,
)
from daemon.model.alloc import Allocation
from daemon.model.errors import PermissionDenied, Unavailable
from daemon.model.networking.consul import NAMESPACES_ATTRIBUTE
from daemon.model.security.acl import Workload
from daemon.model.security.variable import SealedVariable
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import authenticate, own_alloc, runs_on, task_of
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import WAIT_MAX_S, find_job
from daemon.server.variables.access import shared_by_vault
from daemon.server.variables.tokens import claims
from daemon.server.vault.identity import identity_of, vault_claims
from daemon.server.waiters import Topic
from daemon.state.members import members_index, members_of

#: interval of polls for a restart slot.
_POLL_S = 1.0
#: bytes of variables in one answer; the node asks again for the rest.
_BYTES_MAX = 8 * 1024 * 1024


class TemplateEndpoints(Endpoints):
    """Handlers for nodes."""

    async def _alloc_of(self, request: TokensRequest | TaskQuery) -> Allocation:
        """The allocation, if the node may have its secrets now. Raises: PermissionDenied, Unavailable."""
        await self._context.catch_up(request.state_index)
        alloc = own_alloc(self._context.state, request.node_id, request.secret_id, request.alloc_id)
        if request.allow_stale and not alloc.began:
            raise Unavailable(f"allocation {alloc.id} has not run yet, so it needs a server with a leader")
        return alloc

    @handles(NODE_TOKENS)
    async def tokens(self, request: TokensRequest, call: Call) -> TokensResponse:
        """New tokens for a task that the node runs. Raises: PermissionDenied."""
        alloc = await self._alloc_of(request)
        state = self._context.state
        job = state.job_version(alloc.namespace, alloc.job_id, alloc.job_version)
        task = task_of(state, alloc, request.task)
        assert job is not None
        if not state.variables.root_keys:
            await self._leader().key_rotation.ensure_key()
        now_ns = self._context.clock.wall_ns()
        tokens = {}
        identities = task.identities
        if request.for_vault:
            identities = (identity_of(task, task.vault, self._config.vaults),) if task.vault else ()
        for each in identities:
            payload = claims(
                self._context.region,
                alloc,
                job.principal_id,
                task.name,
                each,
                now_ns=now_ns,
                token_id=self._context.ids.new(),
            )
            if task.vault is not None and each.name == task.vault.identity:
                payload = (
                    vault_claims(self._config.vaults, job, alloc, task, state.node(alloc.node_id)) | payload
                )
            if self._context.oidc_issuer:
                payload["iss"] = self._context.oidc_issuer
            tokens[each.name] = self._encrypter.sign(payload, self._context.clock.now_ns())
        return TokensResponse(index=state.index, tokens=tokens)

    @handles(NODE_ENCRYPTED_ENV)
    async def encrypted_env(self, request: TaskQuery, call: Call) -> EncryptedEnvResponse:
        """The values of a task that the node runs, in its allocation's version. Raises: PermissionDenied."""
        alloc = await self._alloc_of(request)
        state = self._context.state
        task = task_of(state, alloc, request.task)
        owner_id = find_job(state, alloc.namespace, alloc.job_id).value_owner_id
        values = self._values.of_task(alloc.namespace, owner_id, task)
        file_ids = (template.value_id for template in task.templates if template.encrypted)
        files = {value_id: self._values.content(alloc.namespace, owner_id, value_id) for value_id in file_ids}
        return EncryptedEnvResponse(index=state.index, values=values, files=files)

    @handles(NODE_RESTART_SLOT)
    async def restart_slot(self, request: RestartSlotRequest, call: Call) -> RestartSlotResponse:
        """Whether an allocation may restart now. Returns when it may, or after a while."""
        authenticate(self._context.state, request.node_id, request.secret_id)
        alloc = self._context.state.alloc(request.alloc_id)
        if alloc is not None and alloc.node_id != request.node_id:
            raise PermissionDenied(f"allocation {request.alloc_id} does not run on node {request.node_id}")
        until = self._context.clock.mono_s() + min(WAIT_MAX_S, request.max_query_time_ns / 1e9)
        while not (may := await self._leader().grants.for_template(request.alloc_id)):
            if self._context.clock.mono_s() >= until:
                break
            await asyncio.sleep(_POLL_S)
        return RestartSlotResponse(index=self._context.state.index, may_restart=may)

    @handles(NODE_SOURCES)
    async def read(self, request: SourcesRequest, call: Call) -> SourcesResponse:
        """What has changed; empty when nothing did in time."""
        await self._context.catch_up(request.state_index)
        now_s = self._context.clock.mono_s
        until = now_s() + min(WAIT_MAX_S, request.max_query_time_ns / 1e9)
        topics = {"policies", *map(_topic, request.wants)}
        while True:
            authenticate(self._context.state, request.node_id, request.secret_id)
            found = self._newer(request)
            left = until - now_s()
            if found or left <= 0:
                return SourcesResponse(index=self._context.state.index, found=tuple(found))
            await self._context.waiters.wait(topics, left)

    def _newer(self, request: SourcesRequest) -> list[Found]:
        """The values of the wanted sources that are newer than what the node has, up to the size limit."""
        found: list[Found] = []
        size = 0
        for at, want in enumerate(request.wants):
            index = max(self._index(want), self._context.state.restored_index)
            if index <= want.known_index:
                continue
            if request.allow_stale and not self._has_run(want.alloc_id, request.node_id):
                continue
            answer = self._found(at, index, want, request.node_id)
            found.append(answer)
            size += sum(len(value) for variable in answer.variables for value in variable.items.values())
            if size > _BYTES_MAX:
                break
        return found

    def _has_run(self, alloc_id: str, node_id: str) -> bool:
        """Whether the node has had the secrets of this allocation before, and may still run it."""
        alloc = self._context.state.alloc(alloc_id)
        return alloc is not None and alloc.began and runs_on(alloc, node_id)

    def _index(self, want: Want) -> int:
        state = self._context.state
        match want.kind:
            case SourceKind.SERVICE:
                return state.services.index(want.namespace, want.name)
            case SourceKind.SERVICES:
                return state.table_index("services")
            case SourceKind.MEMBERS:
                return members_index(state)
            case SourceKind.VARIABLE:
                return max(state.variables.index(want.namespace, want.name), state.table_index("policies"))
            case SourceKind.VARIABLES:
                return max(state.table_index("variables"), state.table_index("policies"))

    def _found(self, at: int, index: int, want: Want, node_id: str) -> Found:
        """The present value of one source of a template. `at` is its position in the request."""
        state = self._context.state
        match want.kind:
            case SourceKind.SERVICE:
                instances = state.services.named(want.namespace, want.name, any_case=want.any_case)
                suspects = state.services.suspects(want.namespace, want.name)
                return Found(
                    at=at,
                    index=index,
                    instances=tuple(instances),
                    suspects=tuple(suspects),
                )
            case SourceKind.SERVICES:
                names = [name for namespace, name in state.services.names() if namespace == want.namespace]
                return Found(
                    at=at, index=index, tags={name: self._tags(want.namespace, name) for name in names}
                )
            case SourceKind.MEMBERS:
                # with ACLs, a template may list the members only on a node that serves Consul's HTTP API anyway
                node = state.node(node_id)
                if self._context.has_acls and (node is None or NAMESPACES_ATTRIBUTE not in node.attributes):
                    return Found(at=at, index=index, is_refused=True)
                return Found(at=at, index=index, members=tuple(members_of(state)))
            case SourceKind.VARIABLE:
                one = state.variables.get(want.namespace, want.name)
                sealed = [one] if one is not None else []
            case SourceKind.VARIABLES:
                sealed = state.variables.below(want.name, want.namespace)
        return self._found_variables(sealed, want, node_id, at=at, index=index)

    def _found_variables(
        self, sealed: Sequence[SealedVariable], want: Want, node_id: str, *, at: int, index: int
    ) -> Found:
        """Decrypt the variables that the task may read. A refusal is reported only if it asked for a single one."""
        alloc = self._context.state.alloc(want.alloc_id)
        readable = []
        if alloc is not None:
            readable = [each for each in sealed if self._may_read(alloc, node_id, want.task, each)]
        # a task must not learn which variables exist in another namespace
        is_own_namespace = alloc is None or alloc.namespace == want.namespace
        is_refused = want.kind == SourceKind.VARIABLE and len(readable) < len(sealed) and is_own_namespace
        shared_with: tuple[str, ...] = ()
        if is_refused and alloc is not None and runs_on(alloc, node_id):
            shared_with = sealed[0].jobs
        return Found(
            at=at,
            index=index,
            variables=tuple(map(self._encrypter.open, readable)),
            is_refused=is_refused,
            shared_with=shared_with,
        )

    def _tags(self, namespace: str, name: str) -> tuple[str, ...]:
        instances = self._context.state.services.named(namespace, name)
        return tuple(sorted({tag for each in instances for tag in each.tags}))

    def _may_read(self, alloc: Allocation, node_id: str, task: str, variable: SealedVariable) -> bool:
        """Whether a task of this allocation may read the variable, and the node may ask for it."""
        if not runs_on(alloc, node_id):
            return False
        job = self._context.state.job(alloc.namespace, alloc.job_id)
        # launches and copies read what their job may
        job_id = job.principal_id if job is not None else alloc.job_id
        workload = Workload(namespace=alloc.namespace, job_id=job_id, group=alloc.task_group, task=task)
        rights = self._parts.acl.of_task(workload)
        if rights.has_variable("read-variables", *variable.key, variable.jobs):
            return True
        # a `vault` block may grant access too; use the job version that the allocation runs, not the newest
        group = self._context.state.volumes.group_of(alloc)
        shared_with = shared_by_vault(self._context.state, workload, group, variable.path) if group else ()
        return rights.has_variable("read-variables", *variable.key, shared_with)


def _topic(want: Want) -> Topic:
    match want.kind:
        case SourceKind.SERVICE:
            return ("services", (want.namespace, want.name))
        case SourceKind.VARIABLE:
            return ("variables", (want.namespace, want.name))
        case SourceKind.SERVICES:
            return "services"
        case SourceKind.MEMBERS:
            return "nodes"
        case SourceKind.VARIABLES:
            return "variables"
