"""Commands about the manifests of uploads. Pure."""

from daemon.model.storage.upload import Upload
from daemon.state.commands.base import Command


class UploadPut(Command, frozen=True, kw_only=True):
    """Store a manifest whose blobs a majority of the servers has, or renew it."""

    upload: Upload
    #: where the servers have put the blobs; see `Uploads.space`.
    space: str


class UploadDelete(Command, frozen=True, kw_only=True):
    """Remove an upload, unless it is in use."""

    namespace: str
    id: str


class UploadsCollect(Command, frozen=True, kw_only=True):
    """Note which uploads are unused, and remove those that have been so for a day."""
