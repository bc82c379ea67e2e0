"""Helpers for reads: blocking queries, id prefixes, pages."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from operator import gt, lt
from typing import Any

from msgspec.structs import replace

from daemon.api.base import Answer, Query
from daemon.api.resource import with_payload
from daemon.model.alloc import Allocation
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.releases.deployment import Deployment
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scopes import NodePool
from daemon.model.security.variable import VariableStub
from daemon.rpc.dispatch import Call, require
from daemon.server.context import ServerContext
from daemon.server.waiters import Topic
from daemon.state.state import State

#: longest wait of a blocking query, and the one used when none is asked for.
WAIT_MAX_S = 300.0
ID_PREFIX_MIN = 2
PAGE_MAX = 10_000
_TABLES: dict[str, tuple[str, Callable[[State, str], Any]]] = {
    "allocation": ("allocs", State.alloc),
    "evaluation": ("evals", State.eval),
    "deployment": ("deployments", State.deployment),
    "node": ("nodes", State.node),
}


async def blocking[A: Answer](
    context: ServerContext, query: Query, read: Callable[[], A], *topics: Topic
) -> A:
    """The answer of `read`: at once, or, with `min_query_index`, when its index is higher than that.

    After a timeout it is the same answer with the same index. `topics`: everything that can raise the answer's index.
    """

    async def read_at_once() -> A:
        return read()

    return await blocking_in_turns(context, query, read_at_once, *topics)


async def blocking_in_turns[A: Answer](
    context: ServerContext, query: Query, read: Callable[[], Awaitable[A]], *topics: Topic
) -> A:
    """Like `blocking`, for a `read` that lets other tasks run. It must take its rows and its index first."""
    read_at = context.state.index
    answer = _lifted(await read(), context.state.restored_index)
    if query.min_query_index <= 0:
        return answer
    loop_time = context.clock.mono_s
    wait_s = min(WAIT_MAX_S, query.max_query_time_ns / 1e9 if query.max_query_time_ns > 0 else WAIT_MAX_S)
    until = loop_time() + wait_s
    while answer.index <= query.min_query_index and (left := until - loop_time()) > 0:
        if context.state.index == read_at:
            await context.waiters.wait(topics, left)
        read_at = context.state.index
        answer = _lifted(await read(), context.state.restored_index)
    return answer


def _lifted[A: Answer](answer: A, index: int) -> A:
    """Restored data is new to every client, however old it is: indexes never go back."""
    return answer if answer.index >= index else replace(answer, index=index)


def find(
    state: State, kind: str, text: str, is_visible: Callable[[str], bool] = lambda namespace: True
) -> Any:
    """The allocation, evaluation, deployment or node with this id, or with this unique prefix of its id.

    Objects in namespaces that are not visible do not count. Raises: NotFound; InvalidInput, when several match.
    """
    if len(text) < ID_PREFIX_MIN:
        raise InvalidInput(
            f"{text!r} is too short for the id of a {kind}: give at least {ID_PREFIX_MIN} characters"
        )
    table, read = _TABLES[kind]
    exact = read(state, text)
    rows = [exact] if exact else filter(None, (read(state, id_) for id_ in state.resolve_prefix(table, text)))
    found = [row for row in rows if kind == "node" or is_visible(row.namespace)]
    if not found:
        raise NotFound(f"{kind} not found: no id begins with {text!r}")
    if len(found) > 1:
        ids = [row.id for row in found[:20]]
        raise InvalidInput(
            f"{text!r} is a prefix of the ids of {len(found)} {kind}s: {', '.join(ids[:5])}", candidates=ids
        )
    return found[0]


def find_job(state: State, namespace: str, job_id: str) -> Job:
    """Raises: NotFound; InvalidInput, when the id is empty."""
    job = state.job(namespace, require(job_id, "a job id"))
    if job is None:
        raise NotFound(f"job not found: {job_id!r} in namespace {namespace!r}")
    return job


def find_pool(state: State, name: str) -> NodePool:
    """Raises: NotFound."""
    pool = state.scopes.node_pool(name)
    if pool is None:
        raise NotFound(f"node pool not found: {name[:140]!r}; `encamp node pool list` lists them")
    return pool


def written_stub(state: State, request: Any, index: int) -> VariableStub | None:
    """The variable that a request has written at this index.

    A later write may be applied already. Its index must not reach this writer, who could overwrite it unseen.
    """
    stored = state.variables.get(namespace_of(request.namespace), request.path.strip("/"))
    return replace(stored.stub, modify_index=index) if stored is not None else None


def page[T](
    items: Iterable[T], key: Callable[[T], str], query: Query, *, backwards: bool = False
) -> tuple[Sequence[T], str]:
    """One page of items in the order of their keys, and the token of the next page ("" when done)."""
    size = query.per_page if 0 < query.per_page <= PAGE_MAX else PAGE_MAX
    taken: list[T] = []
    is_before = gt if backwards else lt
    for item in items:
        if query.next_token and is_before(key(item), query.next_token):
            continue
        if len(taken) == size:
            return taken, key(item)
        taken.append(item)
    return taken, ""


def in_list(state: State, allocs: Iterable[Allocation]) -> tuple[Allocation, ...]:
    """Allocations as a list has them: with the type of their job, and without their metrics."""

    def job_type(alloc: Allocation) -> str:
        job = state.job(alloc.namespace, alloc.job_id)
        return job.type.value if job is not None else ""

    return tuple(replace(alloc, metrics=None, job_type=job_type(alloc)) for alloc in allocs)


def page_by_age[Aged: (Evaluation, Deployment)](
    rows: Iterable[Aged], query: Query, *, oldest_first: bool
) -> tuple[Sequence[Aged], str]:
    """One page of evaluations or deployments in any order; the newest come first, unless the oldest do."""
    ordered = sorted(rows, key=lambda row: (-row.create_index, row.id), reverse=oldest_first)
    return page(
        ordered, lambda row: f"{2**62 - row.create_index:019d}.{row.id}", query, backwards=oldest_first
    )


def check_namespace(state: State, query: Query, call: Call) -> None:
    """Raises NotFound for a list of a namespace that does not exist; an empty list would hide the typing error."""
    name = namespace_of(query.namespace)
    if name != "*" and state.scopes.namespace(name) is None:
        known = ", ".join(filter(call.rights.has_any, state.scopes.namespaces()))
        raise NotFound(f"there is no namespace {name!r}; there are: {known or 'none that you may use'}")


def listed(query: Query, call: Call) -> Callable[[str], bool]:
    """Whether the objects of a namespace belong in the list that the query asks for."""
    asked = namespace_of(query.namespace)
    return call.may_see if asked == "*" else asked.__eq__


async def list_in_namespaces[A: Answer](
    context: ServerContext, query: Query, call: Call, name: str, answer: type[A]
) -> A:
    """One page of the table with this name, whose rows have a `namespace` and a `key` of several words."""
    is_listed = listed(query, call)
    check_namespace(context.state, query, call)
    topic = context.state.table(name).topic

    def read() -> A:
        rows = (each for each in context.state.table(name).values() if is_listed(each.namespace))
        taken, token = page(sorted(rows, key=lambda each: each.key), lambda each: "\0".join(each.key), query)
        index = max(1, context.state.table_index(topic))
        return answer(index=index, next_token=token, **with_payload(answer, tuple(taken)))

    return await blocking(context, query, read, topic)


def namespace_of(query_namespace: str) -> str:
    """The namespace asked for; "" is the default one."""
    return query_namespace or "default"
