"""The commands of a plain resource. Each function makes one command for the group that the registry names."""

import time
from functools import partial
from typing import Any

import click

from daemon.api.resource import PlainResource, label_of
from daemon.api.resources import PLAIN_RESOURCES
from daemon.cli import resources, spec_file
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option
from daemon.cli.registry import Entry
from daemon.cli.terminal.text import Report, field_text, pairs
from daemon.cli.views.listing import listing_of


def _resource(entry: Entry) -> PlainResource[Any]:
    return next(each for each in PLAIN_RESOURCES if entry.path == f"{each.command} {entry.name}")


def apply(entry: Entry) -> click.Command:
    """`encamp KIND apply FILE`."""
    resource = _resource(entry)

    @command("apply", help=f"{entry.help} `-` is stdin.", example=f"encamp {entry.path} spec.hcl")
    @click.argument("file", type=click.Path(allow_dash=True))
    @spec_file.json_input_option
    @with_session
    def apply_(session: Session, file: str, is_json: bool) -> None:
        row = spec_file.load(session.console, file, partial(spec_file.read_plain, resource), is_json=is_json)
        resources.put(session, resource, row)
        session.console.line(f'Applied {resource.noun} "{resource.key_of(row)}".')

    return apply_


def list_(entry: Entry) -> click.Command:
    """`encamp KIND list`."""
    resource = _resource(entry)
    listing = listing_of(resource)
    return resources.list_command(resource, lambda rows: listing.report(rows, time.time_ns()), entry.help)


def status(entry: Entry) -> click.Command:
    """`encamp KIND status NAME`."""
    resource = _resource(entry)

    def view(row: Any) -> Report:
        return pairs([(label_of(field), field_text(row, field)) for field in row.__struct_fields__])

    @command("status", help=entry.help, example=f"encamp {entry.path} example")
    @resources.name_argument(resource)
    @json_option
    @with_session
    def status_(session: Session, name: str, as_json: bool) -> None:
        session.show(resources.get(session, resource, name), view, as_json=as_json)

    return status_


def delete(entry: Entry) -> click.Command:
    """`encamp KIND delete NAME`."""
    return resources.delete_command(_resource(entry), entry.help, example="example")
