"""After a command has found nothing or was refused: says whether its object is in another namespace.

Theory: the completion of a parameter tells what kind of object it names. The servers list only what the caller may
see, so a hint gives nothing away. It is only a hint, so every error on the way is ignored.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

import click

from daemon.api import catalog as api
from daemon.api.operation import Operation
from daemon.api.resource import payload_field
from daemon.cli.connection.session import Session
from daemon.cli.lookup import complete
from daemon.cli.registry import ALIASES
from daemon.model.errors import EncampError, PermissionDenied
from daemon.model.suggestions import is_namespaced
from daemon.model.wording import some_names

_LOOKED_AT = 1000
_LIST_S = 3.0


class _List(NamedTuple):
    """Where objects of one kind are listed, and the field that a user types."""

    operation: Operation[Any, Any]
    field: str
    #: the field is the list's key, and a prefix of it is enough.
    takes_prefix: bool = True


_JOBS = _List(api.JOB_LIST, "id")
_ALLOCS = _List(api.ALLOC_LIST, "id")
_LISTS: dict[Any, tuple[_List, ...]] = {
    complete.jobs: (_JOBS,),
    complete.allocs: (_ALLOCS,),
    complete.jobs_and_allocs: (_JOBS, _ALLOCS),
    complete.evals: (_List(api.EVAL_LIST, "id"),),
    complete.deployments: (_List(api.DEPLOYMENT_LIST, "id"),),
    complete.services: (_List(api.SERVICE_LIST, "service_name", takes_prefix=False),),
    complete.variables: (_List(api.VARIABLE_LIST, "path", takes_prefix=False),),
    complete.volumes: (
        _List(api.VOLUME_LIST, "name", takes_prefix=False),
        _List(api.VOLUME_LIST, "id"),
        _List(api.CSI_LIST, "id"),
    ),
}


def hint(session: Session, ctx: click.Context, error: EncampError, target: str) -> str:
    """One sentence, or "" if another namespace would not help."""
    if session.settings.namespace == "*":
        return ""
    # it differs from the session's after `web@shop`
    own = session.settings.repeated.get("namespace") or session.namespace or "default"
    for typed, lists in _named(ctx, target):
        namespaces = {namespace for list_ in lists for namespace in _namespaces_with(session, list_, typed)}
        if namespaces and own not in namespaces:
            return f"`{typed}` is in {_advice(namespaces)}"
    if isinstance(error, PermissionDenied) and is_namespaced(_top_command(ctx)):
        with suppress(EncampError):
            usable = {row.name for row in session.call(api.NAMESPACE_LIST, timeout_s=_LIST_S).namespaces}
            if usable and own not in usable:
                return f"You have rights in {_advice(usable)}"
    return ""


def _advice(namespaces: set[str]) -> str:
    if len(namespaces) > 1:
        return f"the namespaces {some_names(sorted(namespaces))}; select one with -namespace."
    (namespace,) = namespaces
    return f"the namespace {namespace}; add `-namespace {namespace}`."


def _top_command(ctx: click.Context) -> str:
    name = ctx.find_root().invoked_subcommand or ""
    return ALIASES.get(name, name).partition(" ")[0]


def _named(ctx: click.Context, target: str) -> Iterator[tuple[str, tuple[_List, ...]]]:
    """The objects that the command line names, each with the lists that may have it."""
    # click has no public name for the completion with which a parameter was declared
    values = [
        (ctx.params.get(param.name or ""), param._custom_shell_complete) for param in ctx.command.params
    ]
    for value, completion in ((target, complete.jobs_and_allocs), *values):
        lists = _LISTS.get(completion, ())
        typed = value[0] if isinstance(value, tuple) and value else value
        if not (lists and typed and isinstance(typed, str)):
            continue
        if _JOBS in lists:
            # without the group of JOB/GROUP. A launch is in the namespace of its parent
            typed = typed.partition("/")[0]
        yield typed, lists


def _namespaces_with(session: Session, list_: _List, typed: str) -> set[str]:
    """The namespaces with an object of exactly this name or, if there is none, with one that begins with it."""
    with suppress(EncampError):
        prefix = typed if list_.takes_prefix or list_.field == "path" else ""
        answer = session.call(
            list_.operation, namespace="*", prefix=prefix, per_page=_LOOKED_AT, timeout_s=_LIST_S
        )
        rows = getattr(answer, payload_field(list_.operation.response))
        exact = {row.namespace for row in rows if getattr(row, list_.field) == typed}
        if exact or not list_.takes_prefix:
            return exact
        return {row.namespace for row in rows}
    return set()
