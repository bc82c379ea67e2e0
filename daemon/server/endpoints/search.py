"""Search.*: finds objects by the beginning of their ids, or by a part of their names.

Theory: every context reads only what the caller may list, before anything is counted. So neither the matches nor the
note that there are more tell anything about other namespaces.
"""

from collections.abc import Callable, Iterator
from functools import partial
from heapq import nsmallest
from itertools import islice
from typing import NamedTuple

from daemon.api import catalog as api
from daemon.model.errors import InvalidInput
from daemon.model.job import Job
from daemon.model.scheduling.scaling_policy import policies_of
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import ID_PREFIX_MIN, namespace_of
from daemon.state.state import State

#: matches of one context, for a prefix and for a text.
PREFIX_MATCHES_MAX = 20
FUZZY_MATCHES_MAX = 100
#: objects of one context whose names are compared with a text.
SEARCHED_MAX = 10_000
TEXT_MIN = 2


class _Object(NamedTuple):
    id: str
    #: what the fuzzy search compares; "": it looks at the beginning of the id.
    name: str = ""
    scope: tuple[str, ...] = ()


class _Sources:
    """The objects that a caller may find. A method that is given a prefix may use it to read less."""

    def __init__(self, state: State, request: api.Query, call: Call) -> None:
        self.state = state
        self.rights = call.rights
        self.asked = namespace_of(request.namespace)

    def spaces(self, *capabilities: str) -> list[str]:
        names = self.state.scopes.namespaces() if self.asked == "*" else [self.asked]
        return [name for name in names if any(self.rights.has(each, name) for each in capabilities)]

    def whole_jobs(self, prefix: str, *capabilities: str) -> Iterator[Job]:
        for namespace in self.spaces(*capabilities):
            for key, job, _ in self.state.jobs_from((namespace, prefix), children=True):
                if key[0] != namespace or not key[1].startswith(prefix):
                    break
                yield job

    def jobs(self, prefix: str) -> Iterator[_Object]:
        return (
            _Object(job.id, job.name, job.key) for job in self.whole_jobs(prefix, "list-jobs", "read-job")
        )

    def allocs(self, prefix: str) -> Iterator[_Object]:
        state = self.state
        spaces = set(self.spaces("read-job"))
        if len(prefix) >= ID_PREFIX_MIN:
            rows = map(state.alloc, state.resolve_prefix("allocs", prefix))
            return (_Object(row.id) for row in rows if row is not None and row.namespace in spaces)
        newest = state.allocs_newest(None, lambda namespace, job_id: namespace in spaces)
        # the scope lacks the namespace: loading an allocation is costly, so `_best` adds it for the matches only
        return (_Object(each.id, each.name, (each.id,)) for each in newest)

    def evals(self, prefix: str) -> Iterator[_Object]:
        spaces = set(self.spaces("read-job"))
        return (
            _Object(row.id)
            for row in self.state.evals()
            if row.id.startswith(prefix) and row.namespace in spaces
        )

    def deployment(self, prefix: str) -> Iterator[_Object]:
        spaces = set(self.spaces("read-job"))
        return (_Object(row.id) for row in self.state.deployments() if row.namespace in spaces)

    def scaling_policy(self, prefix: str) -> Iterator[_Object]:
        jobs = self.whole_jobs("", "list-scaling-policies")
        return (_Object(policy.id) for job in jobs for policy in policies_of(job))

    def nodes(self, prefix: str) -> Iterator[_Object]:
        return (_Object(node.id, node.name, (node.id,)) for node in self.state.nodes())

    def node_pools(self, prefix: str) -> Iterator[_Object]:
        names = filter(partial(self.rights.has, "read-node-pool"), self.state.scopes.node_pools())
        return (_Object(name, name) for name in names)

    def namespaces(self, prefix: str) -> Iterator[_Object]:
        return (_Object(name, name) for name in self.state.scopes.namespaces() if self.rights.has_any(name))

    def vars(self, prefix: str) -> Iterator[_Object]:
        rows = self.state.variables.below(prefix, None if self.asked == "*" else self.asked)
        visible = (row for row in rows if self.rights.has_variable("list-variables", *row.key, row.jobs))
        return (_Object(row.path, row.path, row.key) for row in visible)

    def host_volumes(self, prefix: str) -> Iterator[_Object]:
        spaces = set(self.spaces("host-volume-read"))
        rows = (row for row in self.state.volumes.all() if row.namespace in spaces)
        return (_Object(row.id, row.name, (row.namespace, row.id)) for row in rows)

    def csi_volumes(self, prefix: str) -> Iterator[_Object]:
        spaces = set(self.spaces("csi-list-volume"))
        rows = (row for row in self.state.volumes.csi.all() if row.namespace in spaces)
        return (_Object(row.id, row.name, row.key) for row in rows)

    def csi_plugins(self, prefix: str) -> Iterator[_Object]:
        ids = sorted({info.plugin_id for _, info in self.state.volumes.csi.instances()})
        return (_Object(each, each) for each in ids)


class _Context(NamedTuple):
    #: any of them suffices.
    capabilities: tuple[str, ...]
    read: Callable[[_Sources, str], Iterator[_Object]]
    #: the table whose index the answer has.
    table: str
    has_names: bool = True


_CONTEXTS = {
    "jobs": _Context(("list-jobs", "read-job"), _Sources.jobs, "jobs"),
    "allocs": _Context(("read-job",), _Sources.allocs, "allocs"),
    "evals": _Context(("read-job",), _Sources.evals, "evals", has_names=False),
    "deployment": _Context(("read-job",), _Sources.deployment, "deployments", has_names=False),
    "scaling_policy": _Context(("list-scaling-policies",), _Sources.scaling_policy, "jobs", has_names=False),
    "nodes": _Context(("node:read",), _Sources.nodes, "nodes"),
    "node_pools": _Context(("read-node-pool",), _Sources.node_pools, "settings"),
    "namespaces": _Context(("self:read",), _Sources.namespaces, "settings"),
    "vars": _Context(("list-variables",), _Sources.vars, "variables"),
    "host_volumes": _Context(("host-volume-read",), _Sources.host_volumes, "volumes"),
    "volumes": _Context(("csi-list-volume", "read-job"), _Sources.csi_volumes, "csi"),
    "plugins": _Context(("plugin:list",), _Sources.csi_plugins, "nodes"),
}


class SearchEndpoints(Endpoints):
    """Handlers of Search.*."""

    @handles(api.SEARCH_PREFIX)
    async def by_prefix(self, request: api.PrefixSearchRequest, call: Call) -> api.SearchResponse:
        """The first ids of each context that begin with the prefix."""
        sources = _Sources(self._context.state, request, call)
        contexts = _contexts(request, call)
        found = {name: _with_prefix(context, sources, request.prefix) for name, context in contexts.items()}
        return self._answer(
            contexts,
            {name: each[:PREFIX_MATCHES_MAX] for name, each in found.items()},
            {name: len(each) > PREFIX_MATCHES_MAX for name, each in found.items()},
        )

    @handles(api.SEARCH_FUZZY)
    async def fuzzy(self, request: api.FuzzySearchRequest, call: Call) -> api.SearchResponse:
        """The names that contain the text, the best first. Objects without a name are found by their ids."""
        sources = _Sources(self._context.state, request, call)
        contexts = _contexts(request, call)
        if len(request.text) < TEXT_MIN:
            said = f"fuzzy search query must be at least {TEXT_MIN} characters, got {len(request.text)}"
            raise InvalidInput(said, reason="short_search")
        text = request.text.lower()
        matches: dict[str, list[api.Match]] = {}
        truncations = {}
        for name, context in contexts.items():
            if not context.has_names:
                ids = _with_prefix(context, sources, text)
                matches[name] = ids[:PREFIX_MATCHES_MAX]
                truncations[name] = len(ids) > PREFIX_MATCHES_MAX
                continue
            best, truncations[name] = _with_text(name, sources, text)
            matches |= best
        return self._answer(contexts, matches, truncations)

    def _answer(
        self, contexts: dict[str, _Context], matches: dict[str, list[api.Match]], truncations: dict[str, bool]
    ) -> api.SearchResponse:
        index = max(1, *(self._context.state.table_index(each.table) for each in contexts.values()))
        return api.SearchResponse(
            index=index,
            matches={name: tuple(each) for name, each in matches.items()},
            truncations=truncations,
        )


def _contexts(request: api.PrefixSearchRequest, call: Call) -> dict[str, _Context]:
    """The contexts that are asked for, and that the caller may search. Raises: InvalidInput, PermissionDenied."""
    if request.context != "all" and request.context not in _CONTEXTS:
        raise InvalidInput(
            f"context must be one of {', '.join(_CONTEXTS)} or all; got {request.context[:64]!r}"
        )
    namespace = namespace_of(request.namespace)
    has = partial(call.rights.lists_in, namespace=namespace)
    found = {
        name: each
        for name, each in _CONTEXTS.items()
        if request.context in ("all", name) and any(map(has, each.capabilities))
    }
    # every caller may search the namespaces, so that right alone does not allow a search of "all"
    if not found or (request.context == "all" and list(found) == ["namespaces"]):
        refused = _CONTEXTS["jobs" if request.context == "all" else request.context]
        call.require_list(refused.capabilities[0], namespace)
    return found


def _with_prefix(context: _Context, sources: _Sources, prefix: str) -> list[api.Match]:
    """The ids with this prefix, up to one more than the limit, so that the caller can detect truncation."""
    ids = (each.id for each in context.read(sources, prefix) if each.id.startswith(prefix))
    return [api.Match(id=each) for each in sorted(islice(ids, PREFIX_MATCHES_MAX + 1))]


def _with_text(context_name: str, sources: _Sources, text: str) -> tuple[dict[str, list[api.Match]], bool]:
    """The best names of a context that contain the text, by kind, and whether the result is truncated.

    A context is one kind, except for "jobs", which also searches groups, tasks and the other parts of jobs.
    """
    rows = list(islice(_CONTEXTS[context_name].read(sources, ""), SEARCHED_MAX + 1))
    found = {context_name: [(row.name, row.scope) for row in rows[:SEARCHED_MAX] if text in row.name.lower()]}
    if context_name == "jobs":
        for job in islice(sources.whole_jobs("", "read-job"), SEARCHED_MAX):
            for kind, name, scope in _names_in(job):
                if text in name.lower():
                    found.setdefault(kind, []).append((name, scope))
        found = {kind: names for kind, names in found.items() if names}
    best = {kind: _best(sources.state, kind, names, text) for kind, names in found.items()}
    has_more_matches = any(len(names) > FUZZY_MATCHES_MAX for names in found.values())
    return best, len(rows) > SEARCHED_MAX or has_more_matches


def _best(state: State, kind: str, found: list[tuple[str, tuple[str, ...]]], text: str) -> list[api.Match]:
    """Names in which the text comes early are better, and then shorter ones."""

    def rank(match: tuple[str, tuple[str, ...]]) -> tuple[int, int, str, tuple[str, ...]]:
        name, scope = match
        return name.lower().index(text), len(name), name, scope

    best = nsmallest(FUZZY_MATCHES_MAX, found, key=rank)
    if kind == "allocs":
        # so far the scope of an allocation is only its id: put its namespace in front
        best = [(name, (alloc.namespace, *scope)) for name, scope in best if (alloc := state.alloc(*scope))]
    return [api.Match(id=name, scope=scope) for name, scope in best]


def _names_in(job: Job) -> Iterator[tuple[str, str, tuple[str, ...]]]:
    """Kind, name and scope of the parts of a job."""
    for group in job.task_groups:
        yield "groups", group.name, job.key
        scope = (*job.key, group.name)
        yield from (("services", each.name, scope) for each in group.services)
        for task in group.tasks:
            yield "tasks", task.name, scope
            yield from (("services", each.name, (*scope, task.name)) for each in task.services)
            for kind, key in (("images", "image"), ("commands", "command"), ("classes", "class")):
                if isinstance(value := task.config.get(key), str):
                    yield kind, value, (*scope, task.name)
