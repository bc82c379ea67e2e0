"""`encamp image push`."""

import shutil
import sys
import tempfile
from collections import Counter
from contextlib import ExitStack

import click

from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.images.building import UserEngine
from daemon.cli.images.export import LocalImage
from daemon.cli.images.saved import read_archive
from daemon.cli.images.upload import ImageUploader
from daemon.cli.terminal.text import clean
from daemon.model.errors import InvalidInput
from daemon.model.storage.upload import Upload
from plugins.images import UPLOAD_SCHEME


@command("push", example="encamp image push shop:1.4\nencamp image push -archive shop.tar shop:1.4")
@click.argument("name")
@option(
    "-archive",
    metavar="FILE",
    default="",
    help="Read the image from an archive of `docker save`, or an OCI archive, instead of your engine. `-` is stdin.",
)
@json_option
@with_session
def push(session: Session, name: str, archive: str, as_json: bool) -> None:
    """Upload an image to the cluster. Jobs of the namespace can then run it as `upload://NAME`.

    Only the layers that the namespace lacks are sent. Jobs take a new image of the same name at their next submission.
    """
    name = name.removeprefix(UPLOAD_SCHEME)
    if not name or "://" in name or "${" in name or name.split() != [name]:
        raise InvalidInput(f"{name!r} is not the name of an image, such as shop:1.4")
    session.console.progress_to_stderr = as_json
    uploader = ImageUploader(session)
    if archive:
        upload = _from_archive(uploader, archive, name)
    else:
        image = LocalImage.named(name)
        upload = uploader.from_engine([image], name, "", is_on_this_host=UserEngine().is_on_this_host)
    architectures = " and ".join(variant.arch for variant in upload.variants)
    session.show(
        upload, clean(f"Nodes with {architectures} can run it as {UPLOAD_SCHEME}{name}"), as_json=as_json
    )


def _from_archive(uploader: ImageUploader, path: str, name: str) -> Upload:
    with ExitStack() as stack:
        file = sys.stdin.buffer if path == "-" else stack.enter_context(open(path, "rb"))
        if not file.seekable():
            copy = stack.enter_context(tempfile.TemporaryFile())
            shutil.copyfileobj(file, copy)
            copy.seek(0)
            file = copy
        images = list(
            {image.facts.content: image for image in stack.enter_context(read_archive(file))}.values()
        )
        if not images:
            raise InvalidInput(f"{path} has no complete image for Linux; create it with `docker save IMAGE`")
        arch, count = Counter(image.facts.arch for image in images).most_common(1)[0]
        if count > 1:
            raise InvalidInput(
                f"{path} has {count} images for {arch}; save only one, as in `docker save NAME:TAG`"
            )
        return uploader.from_archive(images, name)
