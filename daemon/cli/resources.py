"""What the commands of all kinds of stored objects share."""

from collections.abc import Callable
from typing import Any

import click

from daemon.api.resource import Resource, payload, with_payload
from daemon.cli.connection.session import CALL_S, Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import Decorator, command, json_option
from daemon.cli.lookup import complete
from daemon.cli.terminal.text import Report, clean

#: for the test of a backup target.
TEST_S = 60.0
#: longer than the server waits for the helper process that checks or tests a notifier.
NOTIFIER_S = 315.0
#: by table, for the objects that the server tries out before it stores them.
_PUT_S = {"backup_targets": TEST_S, "notifiers": NOTIFIER_S}


def all_of(session: Session, resource: Resource[Any], **fields: Any) -> list[Any]:
    """The objects of all pages of a list."""
    return resource.rows(session.pages(resource.list, **fields))


def get[R](session: Session, resource: Resource[R], key: str, **fields: Any) -> R:
    """One object. Raises: NotFound."""
    found: R = payload(session.call(resource.get, **with_payload(resource.get.request, key), **fields))
    return found


def put[R](session: Session, resource: Resource[R], row: R) -> None:
    """Create or replace an object."""
    timeout_s = _PUT_S.get(resource.table, CALL_S)
    session.call(resource.put, timeout_s=timeout_s, **with_payload(resource.put.request, row))


def delete(session: Session, resource: Resource[Any], key: str) -> None:
    """Raises: NotFound."""
    session.call(resource.delete, **with_payload(resource.delete.request, key))


def name_argument(resource: Resource[Any]) -> Decorator:
    """The argument NAME, with completion."""
    return click.argument("name", shell_complete=complete.names(resource))


def list_command(resource: Resource[Any], view: Callable[[list[Any]], Report], help_: str) -> click.Command:
    """`encamp KIND list`. `view` gets the objects."""

    @command("list", help=help_, example=f"encamp {resource.command} list")
    @json_option
    @with_session
    def list_(session: Session, as_json: bool) -> None:
        session.show(all_of(session, resource), view, as_json=as_json)

    return list_


def delete_command(resource: Resource[Any], help_: str, *, example: str, done: str = "") -> click.Command:
    """`encamp KIND delete NAME`. `example` is a name, and `done` the message, with `{}` for the name."""

    @command("delete", help=help_, example=f"encamp {resource.command} delete {example}")
    @name_argument(resource)
    @with_session
    def delete_(session: Session, name: str) -> None:
        delete(session, resource, name)
        session.console.line((done or f'Deleted {resource.noun} "{{}}".').format(clean(name)))

    return delete_
