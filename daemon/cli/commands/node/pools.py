"""`encamp node pool ...`: creates, shows and deletes node pools."""

from functools import partial

import click

from daemon.api import node_pools as api
from daemon.cli import resources, spec_file
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.lookup import resolve
from daemon.cli.views import scopes as view
from daemon.model.scopes import NodePool
lazy from daemon.cli.views.jobs import job_list
lazy from daemon.cli.views.nodes import node_list
lazy from daemon.jobspec.scope_file import read_pool

_HCL = """\
node_pool "example" {
  description = "The nodes of one team"

  # Accept only nodes with the key of `encamp operator keygen -from cluster.key -node-pool example`.
  # require_join_key = true

  meta {
    owner = "team@example.com"
  }

  # Without this block, the settings of `encamp operator scheduler` apply.
  # scheduler_config {
  #   scheduler_algorithm             = "spread"
  #   memory_oversubscription_enabled = false
  # }
}
"""
_JSON = """\
{
  "Name": "example",
  "Description": "The nodes of one team",
  "Meta": {
    "owner": "team@example.com"
  }
}
"""
_name_argument = resources.name_argument(api.NODE_POOLS)


@command("apply", example="encamp node pool apply pool.nomad.hcl")
@click.argument("file", type=click.Path(allow_dash=True))
@spec_file.json_input_option
@option("-force", is_flag=True, help="Set require_join_key although it disconnects nodes that lack the key.")
@with_session
def apply(session: Session, file: str, is_json: bool, force: bool) -> None:
    """Create a node pool, or replace all its settings. `-` is stdin."""
    pool = spec_file.load(session.console, file, read_pool, is_json=is_json)
    session.call(api.NODE_POOL_PUT, pool=pool, force=force)
    session.console.line(f'Applied node pool "{pool.name}".')


def _find(session: Session, typed: str) -> NodePool:
    rows: list[NodePool] = resources.all_of(session, api.NODE_POOLS, prefix=typed)
    if not rows:
        # the servers say whether the pool or the right to read it is missing
        return session.call(api.NODE_POOL_GET, name=typed).node_pool
    columns = {"Name": "name", "Description": "description"}
    return resolve.pick(typed, rows, columns, "node pool", "encamp node pool list")


list_ = resources.list_command(
    api.NODE_POOLS, partial(view.listed, noun="node pools"), "List the node pools that you may read."
)


@command("info", example="encamp node pool info gpu")
@_name_argument
@json_option
@with_session
def info(session: Session, name: str, as_json: bool) -> None:
    """Show a node pool with its settings. A unique prefix of the name is enough."""
    session.show(_find(session, name), view.node_pool, as_json=as_json)


@command("jobs", example="encamp node pool jobs gpu\nencamp node pool jobs -namespace '*' gpu")
@_name_argument
@json_option
@with_session
def jobs(session: Session, name: str, as_json: bool) -> None:
    """List the jobs that use a node pool."""
    rows = [
        row for page in session.pages(api.NODE_POOL_JOBS, name=_find(session, name).name) for row in page.jobs
    ]
    everywhere = session.settings.namespace == "*"
    session.show(rows, partial(job_list, all_namespaces=everywhere), as_json=as_json)


@command("nodes", example="encamp node pool nodes gpu")
@_name_argument
@verbose_option
@json_option
@with_session
def nodes(session: Session, name: str, verbose: bool, as_json: bool) -> None:
    """List the nodes of a node pool."""
    rows = [
        row
        for page in session.pages(api.NODE_POOL_NODES, name=_find(session, name).name)
        for row in page.nodes
    ]
    session.show(rows, partial(node_list, verbose=verbose), as_json=as_json)


delete = resources.delete_command(
    api.NODE_POOLS, "Delete a node pool that has no nodes, and that no job uses.", example="gpu"
)


@command("init", example="encamp node pool init\nencamp node pool apply pool.nomad.hcl")
@click.argument("file", default="")
@spec_file.out_option
@spec_file.quiet_option
def init(file: str, out: str, quiet: bool) -> None:
    """Write an example node pool specification, pool.nomad.hcl by default."""
    spec_file.write_example(
        file or f"pool.nomad.{out}", _HCL if out == "hcl" else _JSON, "node pool apply {}", quiet=quiet
    )
