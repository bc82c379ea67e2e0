"""`encamp var put|get|list|purge|init`: settings and secrets for jobs."""

import sys
from pathlib import Path

import click

from daemon.api.variables import VARIABLE_DELETE, VARIABLE_GET, VARIABLE_LIST, VARIABLE_PUT
from daemon.cli import spec_file, variable_file
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, option
from daemon.cli.lookup import complete
from daemon.cli.views import variables as view
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.security.variable import Variable

_out = option(
    "-out",
    type=click.Choice(["table", "json", "hcl", "none"]),
    help="Output format. Default: a table on a terminal, else JSON.",
)
_check_index = option(
    "-check-index",
    type=click.IntRange(0),
    help="Fail unless the variable has this index; 0: unless it does not exist.",
)


@command(
    "put",
    example="encamp var put app/db user=app password=@password.txt\n"
    "encamp var get app/db | encamp var put - user=admin\nencamp var put @spec.nv.hcl",
)
@click.argument("what", metavar="PATH|@FILE|-", shell_complete=complete.variables)
@click.argument("items", nargs=-1, metavar="[@FILE] [KEY=VALUE]...")
@option("-force", is_flag=True, help="Overwrite an existing variable.")
@_check_index
@option(
    "-job",
    "jobs",
    multiple=True,
    metavar="JOB",
    help='A job that may read the variable, besides those in its path. Default: the same as before; "": none.',
)
@option(
    "-in",
    "form",
    type=click.Choice(["hcl", "json"]),
    help="Accepted for Nomad compatibility: the format is detected automatically.",
)
@_out
@with_session
def put(
    session: Session,
    what: str,
    items: tuple[str, ...],
    force: bool,
    check_index: int | None,
    jobs: tuple[str, ...],
    form: str | None,
    out: str | None,
) -> None:
    """Write a variable, with all of its items.

    Without -force and -check-index, an existing variable is not replaced. If the input has a modify index, as the
    output of `var get` does, the variable is replaced only if it still has that index.
    """
    del form
    words = list(items)
    source = variable_file.VariableFile()
    if what == "-" or what.startswith("@"):
        source = variable_file.read_variable(what.removeprefix("@"))
    elif words and (words[0] == "-" or (words[0].startswith("@") and "=" not in words[0])):
        source = variable_file.read_variable(words.pop(0).removeprefix("@"))
    path = source.path if what == "-" or what.startswith("@") else what
    if not path:
        raise InvalidInput("the file names no path: write `path = ...` in it, or put the path before it")
    found = {**source.items, **variable_file.read_items(words)}
    for key in found:
        if not key.replace("_", "a").isalnum():
            session.console.warn(f'templates read the item {key!r} as `index . "{key}"`, not as `.{key}`')
    index = check_index if check_index is not None else source.modify_index or 0
    namespace = source.namespace or session.namespace
    readers = jobs or source.jobs
    if not readers and source == variable_file.VariableFile() and (force or index):
        # a new password must not take the variable away from the jobs that use it
        old = session.call(VARIABLE_GET, path=path, namespace=namespace).variable
        readers = old.jobs if old is not None else ()
    answer = session.call(
        VARIABLE_PUT,
        path=path,
        namespace=namespace,
        items=found,
        jobs=tuple(filter(None, readers)),
        check_index=-1 if force else index,
    )
    if out in ("table", "json", "hcl"):
        _show(session, _read(session, path, namespace), out)
    elif out is None:
        session.console.line(f'Wrote the variable "{path.strip("/")}", index {answer.index}.')


def _read(session: Session, path: str, namespace: str) -> Variable:
    found = session.call(VARIABLE_GET, path=path, namespace=namespace).variable
    if found is None:
        raise NotFound(f"there is no variable {path!r}; `encamp var list` shows all")
    return found


def _show(session: Session, variable: Variable, out: str | None) -> None:
    session.console.verbatim()
    form = out or ("table" if sys.stdout.isatty() else "json")
    if form == "json":
        session.console.json(variable)
    elif form == "hcl":
        session.console.lines(variable_file.hcl(variable))
    elif form == "table":
        session.console.lines(view.one(variable))


@command("get", example="encamp var get app/db\nencamp var get -item password app/db")
@click.argument("path", shell_complete=complete.variables)
@option("-item", metavar="KEY", help="Print only the value of this item, without a line break.")
@_out
@with_session
def get(session: Session, path: str, item: str | None, out: str | None) -> None:
    """Show a variable with its values."""
    variable = _read(session, path, session.namespace)
    if item is None:
        _show(session, variable, out)
    elif item in variable.items:
        session.console.write_bytes(variable.items[item].encode())
    else:
        raise NotFound(
            f"the variable {path!r} has no item {item!r}; it has {', '.join(sorted(variable.items))}"
        )


@command("list", example="encamp var list\nencamp var list -out terse app/")
@click.argument("prefix", default="")
@option(
    "-out",
    type=click.Choice(["table", "json", "terse"]),
    help="Output format; terse prints only the paths. Default: a table on a terminal, else JSON.",
)
@with_session
def list_(session: Session, prefix: str, out: str | None) -> None:
    """List variables, without their values."""
    rows = [row for page in session.pages(VARIABLE_LIST, prefix=prefix) for row in page.variables]
    form = out or ("table" if sys.stdout.isatty() else "json")
    if form == "json":
        session.console.json(rows)
    elif form == "terse":
        session.console.lines(row.path for row in rows)
    else:
        session.console.lines(view.table_of(rows))


@command("purge", example="encamp var purge app/db")
@click.argument("path", shell_complete=complete.variables)
@_check_index
@with_session
def purge(session: Session, path: str, check_index: int | None) -> None:
    """Remove a variable."""
    index = -1 if check_index is None else check_index
    session.call(VARIABLE_DELETE, path=path, check_index=index)
    session.console.line(f'Removed the variable "{path.strip("/")}".')


_HCL = """\
# A variable for `encamp var put @FILE`.
namespace = "default"

# Tasks of the job "web" read nomad/jobs/web, and all jobs read nomad/jobs.
path = "nomad/jobs/web"

# Other jobs that may read it.
# jobs = ["backup"]

items = {
  user     = "app"
  password = "change me"
}
"""
_JSON = """\
{
  "Namespace": "default",
  "Path": "nomad/jobs/web",
  "Items": {
    "user": "app",
    "password": "change me"
  }
}
"""


@command("init", example="encamp var init\nencamp var init -out json db.nv.json")
@click.argument("file", default="")
@option("-out", type=click.Choice(["hcl", "json"]), default="hcl", help="Format of the file.")
@spec_file.quiet_option
def init(file: str, out: str, quiet: bool) -> None:
    """Write an example variable specification, spec.nv.hcl by default."""
    path = Path(file or f"spec.nv.{out}")
    spec_file.write_example(str(path), _HCL if out == "hcl" else _JSON, "var put @{}", quiet=quiet)
