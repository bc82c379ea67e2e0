"""Adds to `job why` what keeps traffic from running allocations: the problems of routes and of the mesh's proxies."""

import asyncio
import shlex
from collections.abc import Iterable
from contextlib import suppress

from msgspec.structs import replace

from daemon.api.access import Caller, Role
from daemon.api.base import IdQuery
from daemon.api.connect import MESH_TRAFFIC, PROXY_ANSWER_S, PROXY_PROBLEM
from daemon.api.ingress import RouteStatus
from daemon.api.jobs import JobWhyResponse
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.errors import EncampError
from daemon.model.job import Job
from daemon.rpc.dispatch import Call
from daemon.server.routing.to_node import NodeRouter
from daemon.state.state import State

#: the most allocations whose nodes one request asks.
_ASKED_MAX = 100


async def with_proxies(answer: JobWhyResponse, state: State, job: Job, to_node: NodeRouter) -> JobWhyResponse:
    """The answer with a line for each problem of a proxy. A node that does not answer in time adds none."""
    meshed = {group.name for group in job.task_groups if group.connects}
    if not meshed or job.stop:
        return answer
    allocs = [
        each
        for each in state.allocs_by_job(*job.key)
        if each.task_group in meshed and each.client_status == ClientStatus.RUNNING and not each.terminal
    ][:_ASKED_MAX]
    problems = await asyncio.gather(*(_problem(each, to_node) for each in allocs))
    found = {
        (each.task_group, f"on node {each.node_name or each.node_id[:8]}, {problem}")
        for each, problem in zip(allocs, problems, strict=True)
        if problem
    }
    return _with_problems(answer, "the service mesh", found)


def with_routes(answer: JobWhyResponse, routes: Iterable[tuple[str, RouteStatus]]) -> JobWhyResponse:
    """The answer with a line for each route that is unavailable although it has healthy instances."""
    found = {
        (group, f"route {route.id} is unavailable: {problem}")
        for group, route in routes
        if route.status == "unavailable" and route.instances
        for problem in route.problems
    }
    return _with_problems(answer, "a route", found)


def with_maintenance(answer: JobWhyResponse, state: State, job: Job) -> JobWhyResponse:
    if state.routes.maintenance(*job.key) is None:
        return answer
    note = f"Its routes show a maintenance page; `encamp maintenance off {shlex.quote(job.id)}` ends that."
    return replace(answer, notes=(note, *answer.notes))


def _with_problems(answer: JobWhyResponse, subject: str, found: set[tuple[str, str]]) -> JobWhyResponse:
    """`found`: (group, line)."""
    if not found:
        return answer
    groups = tuple(
        replace(each, lines=(*each.lines, *(line for group, line in sorted(found) if group == each.group)))
        for each in answer.groups
    )
    headline = f"no allocations are missing, but {subject} has a problem." if answer.ok else answer.headline
    return replace(answer, ok=False, headline=headline, groups=groups)


async def _problem(alloc: Allocation, to_node: NodeRouter) -> str:
    # the caller may read the job, which is all that this operation needs
    call = Call(MESH_TRAFFIC, Caller(Role.LOCAL), target=alloc)
    with suppress(TimeoutError):
        try:
            async with asyncio.timeout(PROXY_ANSWER_S + 1):
                return str((await to_node.forward(IdQuery(id=alloc.id), call)).problem)
        except EncampError as error:
            return str(error.details.get(PROXY_PROBLEM, ""))
    return ""
