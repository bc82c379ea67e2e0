"""Verifies the default identity of a task when it is used as a token for the API."""

from __future__ import annotations

from typing import NamedTuple

from daemon.api.access import refuse
from daemon.model.acl import Workload
from daemon.model.base import NS_PER_S
from daemon.server.context import ServerContext
from daemon.server.variables.tokens import verify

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
        """None: this region has not signed it. Raises: PermissionDenied, when it is not valid for the API now."""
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
            refuse(operation, f"the token belongs to allocation {claims.alloc_id[:8]}, which has ended")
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
        key_id, said = found
        if len(self._verified) >= _VERIFIED_MAX:
            self._verified.clear()
        expires_ns = said.get("exp", 0) * NS_PER_S
        claims = _Claims(key_id, said["sub"], said["nomad_allocation_id"], said["nomad_task"], expires_ns)
        self._verified[token] = claims
        return claims
