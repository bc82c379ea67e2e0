"""Completion of ids by asking the agent; without an agent, it ends quickly and prints nothing.

Every command imports this module, but completion is rare. Therefore each function imports its own messages.
"""

from collections.abc import Callable
from typing import Any

import click

from daemon.api.operation import Operation
from daemon.cli.connection import connect
from daemon.cli.framework import Decorator, option, settings_of
from daemon.model.errors import EncampError
lazy from daemon.api.allocs import ALLOC_LIST, EVAL_LIST
lazy from daemon.api.autopilot import SERVER_MEMBERS
lazy from daemon.api.csi import CSI_LIST
lazy from daemon.api.deployments import DEPLOYMENT_LIST
lazy from daemon.api.job_list import JOB_LIST
lazy from daemon.api.node_list import NODE_LIST
lazy from daemon.api.resource import Resource, payload_field
lazy from daemon.api.services import SERVICE_LIST
lazy from daemon.api.variables import VARIABLE_LIST
lazy from daemon.api.volumes import VOLUME_LIST

_MOST = 200


def jobs(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    return _ids(ctx, JOB_LIST, "jobs", incomplete)


def allocs(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Ids of allocations."""
    return _ids(ctx, ALLOC_LIST, "allocations", incomplete)


def jobs_and_allocs(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    with connect.shared():
        return jobs(ctx, param, incomplete) + allocs(ctx, param, incomplete)


def evals(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Ids of evaluations."""
    return _ids(ctx, EVAL_LIST, "evaluations", incomplete)


def deployments(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    return _ids(ctx, DEPLOYMENT_LIST, "deployments", incomplete)


def nodes(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    return _ids(ctx, NODE_LIST, "nodes", incomplete)


def services(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    return _ids(ctx, SERVICE_LIST, "services", incomplete, key="service_name")


def volumes(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Ids of dynamic host volumes and of CSI volumes."""
    with connect.shared():
        return _ids(ctx, VOLUME_LIST, "volumes", incomplete) + _ids(ctx, CSI_LIST, "volumes", incomplete)


def variables(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    return _ids(ctx, VARIABLE_LIST, "variables", incomplete, key="path")


def names(resource: Resource[Any]) -> Callable[[click.Context, click.Parameter, str], list[str]]:
    """Names of the objects of one kind, or their keys if they have no names."""
    field = "name" if "name" in getattr(resource.row, "__struct_fields__", ()) else resource.key

    def complete(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
        # the servers compare a prefix with the key
        prefix = incomplete if field == resource.key else ""
        found = _ids(ctx, resource.list, payload_field(resource.list.response), prefix, key=field)
        return [each for each in found if each.startswith(incomplete)]

    return complete


def servers(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Names and ids of servers."""
    try:
        with connect.session(settings_of(ctx), is_typed=False) as session:
            found = session.call(SERVER_MEMBERS, allow_stale=True, timeout_s=1.0).servers
    except EncampError, OSError:
        return []
    return [word for each in found for word in (each.name, each.id) if word and word.startswith(incomplete)]


def job_option(help_: str, parameter: str = "job") -> Decorator:
    """`-job JOB`, with completion."""
    return option("-job", parameter, default="", metavar="JOB", help=help_, shell_complete=jobs)


def _ids(
    ctx: click.Context, method: Operation[Any, Any], field: str, incomplete: str, key: str = "id"
) -> list[str]:
    try:
        with connect.session(settings_of(ctx), is_typed=False) as session:
            answer = session.call(method, prefix=incomplete, per_page=_MOST, timeout_s=1.0)
            return [getattr(each, key) for each in getattr(answer, field)]
    except EncampError, OSError:
        return []
