"""`encamp namespace ...`: creates, shows and deletes namespaces."""

from functools import partial
from pathlib import Path

import click
from msgspec.structs import replace

from daemon.api.namespaces import NAMESPACE_GET, NAMESPACE_PUT, NAMESPACES
from daemon.api.quotas import QUOTAS
from daemon.cli import resources, spec_file
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.text import clean
from daemon.cli.views import scopes as view
from daemon.model.errors import NotFound
from daemon.model.scopes import Namespace
lazy from daemon.jobspec.scope_file import read_namespace

_HCL = """\
name        = "example"
description = "The jobs of one team"

# Allow only drivers and settings that cannot reach the host: see `encamp help namespaces`.
restricted = true
# allowed_devices = ["gpu"]

meta {
  owner = "team@example.com"
}

# capabilities {
#   enabled_task_drivers   = ["docker", "exec"]
#   disabled_network_modes = ["none"]
# }

# Jobs that name no node pool use the default one. Give either `allowed` or `denied`.
# node_pool_config {
#   default = "example"
#   allowed = ["shared-*"]
# }
"""
_JSON = """\
{
  "Name": "example",
  "Description": "The jobs of one team",
  "Restricted": true,
  "Meta": {
    "owner": "team@example.com"
  }
}
"""
_name_argument = resources.name_argument(NAMESPACES)


@command(
    "apply",
    example='encamp namespace apply -description "The web team" web\nencamp namespace apply namespace.hcl',
)
@click.argument("source", metavar="NAME|FILE", shell_complete=complete.names(NAMESPACES))
@option("-description", metavar="TEXT", help="What the namespace is for.")
@option(
    "-quota",
    metavar="NAME",
    help="The quota of the namespace; `-quota=` removes it.",
    shell_complete=complete.names(QUOTAS),
)
@spec_file.json_input_option
@with_session
def apply(session: Session, source: str, description: str | None, quota: str | None, is_json: bool) -> None:
    """Create or update a namespace.

    A file (`-` is stdin) replaces all settings of the namespace. With a name, only the given options change.
    """
    # no name has a dot or a slash, so a misspelt path is reported as a missing file
    if is_json or source == "-" or "." in source or "/" in source or Path(source).is_file():
        spec = spec_file.load(session.console, source, read_namespace, is_json=is_json)
    else:
        try:
            spec = session.call(NAMESPACE_GET, name=source, allow_stale=False).namespace
        except NotFound:
            spec = Namespace(name=source)
    given = {"description": description, "quota": quota}
    spec = replace(spec, **{key: value for key, value in given.items() if value is not None})
    for warning in session.call(NAMESPACE_PUT, spec=spec).warnings:
        session.console.note(f"Warning: {clean(warning)}")
    session.console.line(f'Applied namespace "{spec.name}".')


list_ = resources.list_command(
    NAMESPACES, partial(view.listed, noun="namespaces"), "List the namespaces that you have access to."
)


def _find(session: Session, typed: str) -> Namespace:
    rows: list[Namespace] = resources.all_of(session, NAMESPACES, prefix=typed)
    columns = {"Name": "name", "Description": "description"}
    return resolve.pick(typed, rows, columns, "namespace", "encamp namespace list")


@command("status", example="encamp namespace status web")
@_name_argument
@json_option
@with_session
def status(session: Session, name: str, as_json: bool) -> None:
    """Show a namespace with its limits. A unique prefix of the name is enough."""
    session.show(_find(session, name), view.namespace, as_json=as_json)


@command("inspect", example="encamp namespace inspect web")
@_name_argument
@option("-json", is_flag=True, expose_value=False, help="Print JSON. This is the default.")
@with_session
def inspect(session: Session, name: str) -> None:
    """Print a namespace as JSON, which `namespace apply` can read."""
    session.console.json(_find(session, name))


delete = resources.delete_command(
    NAMESPACES,
    "Delete a namespace with its dead jobs. It must have no other jobs, and no variables or volumes.",
    example="web",
)


@command("init", example="encamp namespace init\nencamp namespace apply namespace.hcl")
@click.argument("file", default="")
@spec_file.out_option
@spec_file.quiet_option
def init(file: str, out: str, quiet: bool) -> None:
    """Write an example namespace specification, namespace.hcl by default."""
    spec_file.write_example(
        file or f"namespace.{out}", _HCL if out == "hcl" else _JSON, "namespace apply {}", quiet=quiet
    )
