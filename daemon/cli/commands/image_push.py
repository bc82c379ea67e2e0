"""`encamp image push`."""

import os
import stat
import sys
import tarfile
import tempfile
from collections import Counter
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import IO

import click

from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.images.building import UserEngine
from daemon.cli.images.export import Exports, LocalImage
from daemon.cli.images.leaks import EnvFiles, refusal
from daemon.cli.images.saved import BadArchive, SavedImage, read_archive
from daemon.cli.images.upload import ImageUploader
from daemon.cli.terminal.text import clean
from daemon.cli.uploads.transfer import SizeLimit
from daemon.fetch.compression import compression_of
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
    uploader = ImageUploader(session, check=partial(_refuse_env_files, name))
    if archive:
        upload = _from_archive(uploader, SizeLimit(session), archive, name)
    else:
        with ExitStack() as cleanup:
            exports = Exports(cleanup, lambda: UserEngine().is_on_this_host)
            upload = uploader.from_engine([LocalImage.named(name)], exports, name, "")
    architectures = " and ".join(variant.arch for variant in upload.variants)
    session.show(
        upload, clean(f"Nodes with {architectures} can run it as {UPLOAD_SCHEME}{name}"), as_json=as_json
    )


def _refuse_env_files(name: str, image: SavedImage, layers: list[str]) -> None:
    """The current folder is taken for the image's project. Raises: InvalidInput, OSError."""
    dockerfile = Path("Dockerfile")
    text = dockerfile.read_text(errors="replace") if dockerfile.is_file() else ""
    if leaks := EnvFiles(".", (), "\n".join([text, *image.history]), is_fresh=False).search(image, layers):
        raise refusal(name, leaks, ".dockerignore")


def _from_archive(uploader: ImageUploader, limit: SizeLimit, path: str, name: str) -> Upload:
    with ExitStack() as stack:
        file = sys.stdin.buffer if path == "-" else stack.enter_context(open(path, "rb"))
        if stat.S_ISCHR(os.fstat(file.fileno()).st_mode):
            raise InvalidInput(
                f"{path} is a device or a terminal; name a file of `docker save`, or pipe one in"
            )
        if not file.seekable():
            copy = stack.enter_context(tempfile.TemporaryFile())
            _copy_archive(file, copy, limit)
            file = copy
        limit.require(os.fstat(file.fileno()).st_size, path)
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


def _copy_archive(pipe: IO[bytes], copy: IO[bytes], limit: SizeLimit) -> None:
    """A pipe may never end. Raises: EncampError, OSError."""
    start = pipe.read(tarfile.BLOCKSIZE)
    if b"ustar" not in start and not compression_of(start):
        raise BadArchive("it is no tar archive")
    copy.write(start)
    while piece := pipe.read(1 << 20):
        copy.write(piece)
        limit.require(copy.tell(), "the archive")
    copy.seek(0)
