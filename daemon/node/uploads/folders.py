"""Fetches an uploaded folder for an artifact.

Theory: the agent only joins the parts to one file. Their content is the submitter's, so it is unpacked like any other
archive: by a process without privileges, whose result is inspected.
"""

import os
from contextlib import aclosing
from typing import IO

from daemon.aio.threads import in_thread
from daemon.fetch.order import LOAD
from daemon.model.alloc import Allocation
from daemon.model.artifact import Artifact
from daemon.model.storage.upload import UploadKind
from daemon.node.artifacts.fetcher import DownloadFailed, Fetcher, Progress
from daemon.node.uploads.reader import UploadReader, UploadUnreadable
from plugins.folder import Folder


async def fetch_folder(
    uploads: UploadReader,
    fetcher: Fetcher,
    alloc: Allocation,
    artifact: Artifact,
    folder: Folder,
    progress: Progress,
) -> None:
    """Leave the result as `OUT` in the folder. Raises: DownloadFailed, OSError."""
    with await in_thread(_unnamed_file, folder) as archive:
        try:
            upload = await uploads.manifest(alloc, artifact.upload)
            if upload.kind is not UploadKind.FOLDER:
                raise DownloadFailed(f"upload {upload.label} is not a folder")
            total_bytes = sum(part.size for part in upload.parts)
            fetcher.check_size(artifact.source, total_bytes)
            for part in upload.parts:
                async with aclosing(uploads.read(alloc, upload.id, part)) as contents:
                    async for content in contents:
                        await in_thread(archive.write, content)
                        progress(archive.tell(), total_bytes)
        except UploadUnreadable as error:
            raise DownloadFailed(f"{artifact.source} was not downloaded: {error}") from None
        await in_thread(archive.seek, 0)
        await fetcher.unpack_upload(artifact, archive.fileno(), folder)


def _unnamed_file(folder: Folder) -> IO[bytes]:
    descriptor = os.open(LOAD, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=folder.fd)
    file = open(descriptor, "w+b")  # noqa: SIM115
    os.unlink(LOAD, dir_fd=folder.fd)
    return file
