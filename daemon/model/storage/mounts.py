"""The table of a Compose project's mounts: what each service finds at which path. Pure."""

from enum import StrEnum

from daemon.model.base import Wire


class MountKind(StrEnum):
    VOLUME = "volume"
    HOST_PATH = "host-path"
    #: a volume of the container engine, such as a network share.
    ENGINE_VOLUME = "engine-volume"
    ANONYMOUS = "anonymous"
    #: files of the job, which the service can only read.
    SENT = "sent"
    #: files of the job, of which each allocation has a writable copy.
    COPY = "copy"
    TMPFS = "tmpfs"


class Mount(Wire, frozen=True, kw_only=True):
    """One row of the table."""

    service: str
    target: str
    kind: MountKind
    #: the name of a volume, or a host path.
    source: str = ""
    #: the file or folder of a volume.
    subpath: str = ""
    is_writable: bool = False
    #: the volume gets files of the job, and takes over the copies of earlier allocations.
    is_seeded: bool = False

    @property
    def origin(self) -> tuple[MountKind, str, str]:
        """Equal for mounts that show the same data."""
        return self.kind, self.source, self.subpath
