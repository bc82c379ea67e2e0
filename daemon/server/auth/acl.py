"""Acl: finds the rights of a request's token, and ends the calls whose token has lost them.

Theory: rights are compiled once for each combination of policies and roles, and forgotten when any of those changes. A
token is looked up for every request, so a deleted or expired one stops working at once.
"""

import asyncio
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

from daemon.api.access import MANAGER, NOBODY, PUBLIC, Bearer, Entry, Role, is_loopback, refuse
from daemon.api.acl import ACL_BOOTSTRAP, TOKENS, TokenResponse
from daemon.api.output import readable
from daemon.api.rights import Rights
from daemon.api.snapshots import SNAPSHOT_RESTORE
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError, PermissionDenied
from daemon.model.security.acl import (
    ANONYMOUS,
    MANAGEMENT,
    ParsedPolicy,
    SealedToken,
    Workload,
    already_bootstrapped,
)
from daemon.model.security.capabilities import OF_EVERY_TOKEN
from daemon.rpc.dispatch import Call
from daemon.server.auth.authorize import authorize
from daemon.server.auth.plain_values import visible_answer
from daemon.server.context import ServerContext
from daemon.server.variables.tokens import verify
from daemon.state.changes import Changes
from daemon.state.token_table import hash_of

#: how long an unknown token may be on its way from the leader, or from the authoritative region.
ARRIVAL_S = 0.5
#: interval at which the tokens of running calls are checked for expiry, and for the end of their task.
RECHECK_S = 1.0
_COMPILED_MAX = 20_000
_ANONYMOUS = Bearer("anonymous")
#: what `acl.require_token` leaves to the usual rules: signing in, the public keys of identities, and enabled metrics.
_WITHOUT_TOKEN = frozenset(
    {
        "ACL.ListAuthMethods",
        "ACL.Login",
        "ACL.OIDCAuthURL",
        "ACL.OIDCCompleteAuth",
        "ACL.ExchangeOneTimeToken",
    }
    | {"Keyring.List", "Keyring.GetConfig", "Agent.Metrics"}
)
_NEEDS_TLS = (
    "a token travels between machines only over TLS: set `tls { http = true }` on the agent, or "
    "`http { behind_tls_proxy = true }` if a proxy provides TLS"
)
_NEEDS_KEY = (
    "over HTTP it works only on a server's loopback interface, and only while the cluster has no job; run "
    "`encamp acl bootstrap` on a server, or with an operator's key"
)


class Acl:
    """Owned by the server. Without ACLs, it judges only the requests that come through the sockets of tasks."""

    def __init__(self, context: ServerContext, *, requires_token: bool = False) -> None:
        self._context = context
        self._requires_token = requires_token
        self._workload_tokens = WorkloadTokens(context)
        self._compiled: dict[Hashable, Rights] = {}
        #: the policies that are attached to jobs; None: not read yet.
        self._attached: list[ParsedPolicy] | None = None
        #: streams and blocking queries with their requests, by the timeouts that end them.
        self._running: dict[asyncio.Timeout, tuple[Any, Call]] = {}
        self._refusals: dict[asyncio.Timeout, EncampError] = {}
        self._timer: asyncio.TimerHandle | None = None
        #: by accessor: the time of day at which a token that expires was last presented to this server.
        self.token_use: dict[str, int] = {}

    def observe(self, changes: Changes) -> None:
        """Drop the cached rights that a log entry makes stale, and authorize the running calls again."""
        if "policies" in changes.tables:
            self._compiled.clear()
            self._attached = None
        for accessor in changes.keys_of(TOKENS.table):
            if accessor not in self._context.state.acl.tokens:
                self.token_use.pop(accessor, None)
        if changes.reset:
            # stop supervising the restore itself: it usually deletes its caller's token, but must still respond
            self._running = {
                timeout: (request, call)
                for timeout, (request, call) in self._running.items()
                if call.operation is not SNAPSHOT_RESTORE
            }
        if self._running and ("policies" in changes.tables or "tokens" in changes.tables):
            self._recheck()

    # ---- rights ----

    def decides(self, request: Any, call: Call) -> bool:
        """Whether the ACLs decide about a request, and not the caller's role."""
        return bool(request.token) or call.caller.role in (Role.HTTP, Role.GUEST)

    async def identify(self, request: Any, call: Call) -> None:
        """Set the call's bearer and rights. Raises: PermissionDenied."""
        call.judged_at = self._context.state.index
        if call.caller.is_unencrypted and (request.token or call.operation.response is TokenResponse):
            refuse(call.operation.name, _NEEDS_TLS, reason="needs_tls")
        if self._requires_token and not request.token and call.operation.name not in _WITHOUT_TOKEN:
            call.bearer = _ANONYMOUS
            why = (
                "it needs a token; ask for an invitation, or use `encamp login`, -token or ENCAMP_TOKEN. On a "
                "server, use sudo"
            )
            refuse(call.operation.name, why, reason="needs_token")
        if call.operation is ACL_BOOTSTRAP and call.caller.entry is Entry.FULL:
            self._admit_bootstrap(request, call)
        elif not self._resolve(request.token, call):
            await self._wait_for_token(request.token, call)

    async def _wait_for_token(self, secret: str, call: Call) -> None:
        """Give an unknown token time to be replicated to this server. Raises: PermissionDenied."""
        until = self._context.clock.mono_s() + ARRIVAL_S
        while (left_s := until - self._context.clock.mono_s()) > 0:
            await self._context.waiters.wait(("tokens",), left_s)
            if self._resolve(secret, call):
                return
        self._refuse_unknown(call)

    def _admit_bootstrap(self, request: Any, call: Call) -> None:
        """Allow a bootstrap over HTTP with a management token, or from loopback while the cluster has no jobs.

        Once there are jobs, a request from loopback may come from a task or a proxy.
        """
        state = self._context.state
        caller = call.caller
        is_local = is_loopback(caller.address) and not (caller.key or caller.is_relayed)
        if is_local and next(iter(state.jobs()), None) is None:
            call.bearer = _ANONYMOUS
            call.rights = MANAGER
        elif not (self._resolve(request.token, call) and call.rights.is_management):
            if state.acl.reset_index:
                raise already_bootstrapped(state.acl.reset_index)
            refuse(call.operation.name, _NEEDS_KEY, reason="needs_key")

    def _resolve(self, secret: str, call: Call) -> bool:
        """Give the call the rights of its token. False for an unknown token."""
        if not secret:
            call.rights = self._anonymous_rights(call)
            return True
        tokens = self._context.state.acl.tokens
        token = tokens.with_hash(hash_of(secret)) if self._context.has_acls else None
        if token is not None:
            call.rights = self._token_rights(token, call)
            return True
        task = self._workload_tokens.task_of(secret, call.operation.name)
        if task is not None:
            call.bearer = Bearer("workload", task.alloc_id, str(task.workload))
            call.rights = MANAGER if self._context.is_http_open else self.of_task(task.workload)
            return True
        call.bearer = call.bearer or _ANONYMOUS
        return False

    def _anonymous_rights(self, call: Call) -> Rights:
        """The rights of a request without a token, cached by kind of route. Also sets the call's bearer.

        Raises: PermissionDenied.
        """
        caller = call.caller
        if caller.entry is Entry.TASK:
            refuse(call.operation.name, "the Task API needs a token")
        call.bearer = _ANONYMOUS
        is_basic_route = caller.role is Role.HTTP and caller.entry is Entry.BASIC
        if is_basic_route in self._compiled:
            return self._compiled[is_basic_route]
        everywhere = OF_EVERY_TOKEN | PUBLIC if is_basic_route else OF_EVERY_TOKEN
        policy = self._context.state.acl.policies.get(ANONYMOUS)
        return self._cache_rights(is_basic_route, Rights(everywhere, [policy] if policy else []))

    def _token_rights(self, token: SealedToken, call: Call) -> Rights:
        """Also sets the call's bearer. Raises: PermissionDenied."""
        call.bearer = Bearer("token", token.accessor_id, token.name)
        now_ns = self._context.clock.wall_ns()
        if token.expiration_time_ns > now_ns:
            self.token_use[token.accessor_id] = now_ns
        if token.is_expired(now_ns):
            refuse(call.operation.name, f"{call.bearer} has expired; create a new one, or use `encamp login`")
        return self._granted(token)

    def of_token(self, accessor_id: str) -> Rights:
        """What its policies grant, even after it has expired. A token that is gone has no rights."""
        token = self._context.state.acl.tokens.get(accessor_id)
        return self._granted(token) if token is not None else Rights(OF_EVERY_TOKEN, [])

    def _granted(self, token: SealedToken) -> Rights:
        if token.type == MANAGEMENT:
            return MANAGER
        key = (token.policies, token.roles)
        if key in self._compiled:
            return self._compiled[key]
        return self._cache_rights(key, Rights(OF_EVERY_TOKEN, self._context.state.acl.policies_of(token)))

    def of_task(self, task: Workload) -> Rights:
        """What a task may do, with its token and in its templates."""
        rights = self._compiled.get(task)
        if rights is None:
            if self._attached is None:
                attached = (each for each in self._context.state.acl.policies.values() if each.job_acl)
                self._attached = sorted(attached, key=lambda each: each.name)
            policies = [each for each in self._attached if each.job_acl and each.job_acl.includes(task)]
            reads_all = self._context.jobs_read_all_variables
            rights = Rights(OF_EVERY_TOKEN, policies, workload=task, reads_all_variables=reads_all)
            self._cache_rights(task, rights)
        return rights

    def _cache_rights(self, key: Hashable, rights: Rights) -> Rights:
        if len(self._compiled) >= _COMPILED_MAX:
            self._compiled.clear()
        self._compiled[key] = rights
        return rights

    def _refuse_unknown(self, call: Call) -> None:
        refuse(
            call.operation.name,
            f"ACL token not found in region {self._context.region!r}: it is mistyped, was deleted, or belongs to "
            "another region; check -token, ENCAMP_TOKEN and NOMAD_TOKEN, or the context",
        )

    # ---- calls that last ----

    def confirm(self, request: Any, call: Call) -> None:
        """Authorize the call again, if the state has changed since the last time. Raises: PermissionDenied."""
        if self._context.state.index != call.judged_at:
            call.judged_at = self._context.state.index
            if not self._resolve(request.token, call):
                self._refuse_unknown(call)
            authorize(self._context.state, request, call)

    def readable(self, answer: Any, call: Call) -> Any:
        """The answer without the output of tasks whose logs the caller may not read, and without plain values."""
        return visible_answer(readable(answer, call.rights), call.rights, self._context.state)

    @asynccontextmanager
    async def supervising(self, request: Any, call: Call) -> AsyncIterator[None]:
        """Surrounds a handler, and ends it with PermissionDenied when its caller loses the right to it."""
        # it has no deadline: `_recheck` makes it expire in order to cancel the handler
        timeout = asyncio.timeout(None)
        try:
            async with timeout:
                self._running[timeout] = request, call
                if self._timer is None:
                    self._timer = asyncio.get_running_loop().call_later(RECHECK_S, self._tick)
                yield
        except TimeoutError:
            if timeout not in self._refusals:
                raise
        finally:
            self._running.pop(timeout, None)
            refusal = self._refusals.pop(timeout, None)
            if not self._running and self._timer is not None:
                self._timer.cancel()
                self._timer = None
        # refuse even if the handler has finished: its answer may contain data written after the revocation
        if refusal is not None:
            raise refusal

    def _tick(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(RECHECK_S, self._tick)
        self._recheck()

    def _recheck(self) -> None:
        """Authorize all running calls again, and cancel those that are now refused."""
        # the current rights of each kind of caller, because thousands of blocking queries share a few tokens
        current: dict[tuple[str, Role, Entry], Rights] = {}
        ended = []
        for timeout, (request, call) in self._running.items():
            before = call.rights
            who = (request.token, call.caller.role, call.caller.entry)
            if current.get(who) is before:
                continue
            try:
                if not self._resolve(request.token, call):
                    self._refuse_unknown(call)
                current[who] = call.rights
                if call.rights is not before:
                    authorize(self._context.state, request, call)
            except PermissionDenied as error:
                call.rights = NOBODY
                self._refusals[timeout] = error
                ended.append(timeout)
        for timeout in ended:
            del self._running[timeout]
            timeout.reschedule(0)


# Verifies the default identity of a task when it is used as a token for the API.

_VERIFIED_MAX = 10_000
_TOKEN_CHARS_MAX = 8192


class Task(NamedTuple):
    """The task that has presented a token."""

    alloc_id: str
    workload: Workload


class _Claims(NamedTuple):
    key_id: str
    subject: str
    alloc_id: str
    task: str
    #: 0: never.
    expires_ns: int


class WorkloadTokens:
    """A signature is verified once. All else is checked for each request."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        self._verified: dict[str, _Claims] = {}

    def task_of(self, token: str, operation: str) -> Task | None:
        """The task that a token identifies; None if this region has not signed the token.

        Raises: PermissionDenied, if the token is signed but not valid for the API now.
        """
        state = self._context.state
        claims = self._verified.get(token) or self._verify(token)
        if claims is None or not state.variables.has_root_key(claims.key_id):
            return None
        if not claims.subject.endswith(f":{claims.task}:default"):
            refuse(
                operation,
                "a named identity is for other programs; only a task's default identity is a token here",
            )
        if 0 < claims.expires_ns <= self._context.clock.wall_ns():
            refuse(operation, "the task's token has expired; read it again from its file")
        [alloc] = state.allocs_by_id([claims.alloc_id])
        job = state.job(alloc.namespace, alloc.job_id) if alloc is not None else None
        if alloc is None or job is None or alloc.client_terminal:
            refuse(operation, f"the token belongs to allocation {claims.alloc_id[:8]}, which has terminated")
        if job.rehearsal is not None:
            refuse(operation, "the token belongs to the copy of a rehearsal, which has no identity here")
        job_id = job.parent_id or job.id
        return Task(
            alloc.id,
            Workload(namespace=job.namespace, job_id=job_id, group=alloc.task_group, task=claims.task),
        )

    def _verify(self, token: str) -> _Claims | None:
        if token.count(".") != 2 or len(token) > _TOKEN_CHARS_MAX:
            return None
        found = verify(token, self._context.state.variables.root_keys)
        if found is None:
            return None
        key_id, payload = found
        if len(self._verified) >= _VERIFIED_MAX:
            self._verified.clear()
        expires_ns = payload.get("exp", 0) * NS_PER_S
        claims = _Claims(
            key_id, payload["sub"], payload["nomad_allocation_id"], payload["nomad_task"], expires_ns
        )
        self._verified[token] = claims
        return claims
