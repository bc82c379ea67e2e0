"""`encamp image list|delete`: the images and folders that were uploaded to the cluster."""

import time

import click

from daemon.api import uploads as api
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, verbose_option
from daemon.cli.terminal.text import clean
from daemon.cli.views import uploads as view


@command("list", example="encamp image list\nencamp image list -namespace '*'")
@json_option
@verbose_option
@with_session
def list_(session: Session, as_json: bool, verbose: bool) -> None:
    """List the uploaded images and folders, what keeps each, and how much of its limit the namespace uses."""
    pages = list(session.pages(api.UPLOAD_LIST))
    uploads = [upload for page in pages for upload in page.uploads]
    uploads.sort(key=lambda upload: (upload.namespace, -upload.upload_time_ns))
    usage = pages[-1].usage
    report = view.uploads(
        uploads, usage, time.time_ns(), verbose=verbose, has_namespaces=session.settings.namespace == "*"
    )
    session.show({"Uploads": uploads, "Usage": usage}, report, as_json=as_json)


@command("delete", example="encamp image delete shop:1.4\nencamp image delete 3f9a1c07")
@click.argument("name", metavar="NAME|ID")
@with_session
def delete(session: Session, name: str) -> None:
    """Delete an uploaded image or folder, with all of its names. A NAME stands for the newest upload that has it.

    It is refused while a version of a job or a snapshot of a volume needs the upload.
    """
    session.call(api.UPLOAD_DELETE, id=name)
    session.console.line(clean(f"Deleted the upload {name}."))
