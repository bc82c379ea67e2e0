"""The files from which a version of a Compose project was converted. Pure.

Theory: they have secrets, so the servers store them together as one encrypted value of the job, whose id is
`Job.files_id`. So they share all rules of `encrypted_env.py` about root keys, snapshots and deletion.
"""

from typing import ClassVar
lazy from pathlib import PurePosixPath

from daemon.model.base import Wire

#: of one version, with the names.
FILES_BYTES_MAX = 512 * 1024
FILES_MAX = 200
TOO_LARGE = (
    f"the Compose files and env files are more than {FILES_MAX}, or larger than {FILES_BYTES_MAX // 1024} KB in all, "
    "so the servers keep no copy of them"
)


class ProjectFile(Wire, frozen=True, kw_only=True):
    #: relative to the project's folder; absolute if it is outside of that.
    path: str
    content: bytes

    def __repr__(self) -> str:
        """Without the content."""
        return f"ProjectFile({self.path})"

    @property
    def has_plain_path(self) -> bool:
        """Whether no part of it leads upwards."""
        path = PurePosixPath(self.path)
        return bool(path.name) and str(path) == self.path and ".." not in path.parts and "\0" not in self.path


class ProjectFiles(Wire, frozen=True, kw_only=True):
    """All of them, and how the command has named them."""

    #: the main file is the first.
    files: tuple[ProjectFile, ...] = ()
    #: the paths of those that `-f` and `-env-file` have named.
    overrides: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    profiles: tuple[str, ...] = ()
    #: the environment that `-to` has named.
    to: str = ""

    newer: ClassVar[dict[str, int]] = {"to": 7}

    @property
    def is_too_large(self) -> bool:
        names = (
            self.to,
            *self.overrides,
            *self.env_files,
            *self.profiles,
            *(file.path for file in self.files),
        )
        size = sum(len(file.content) for file in self.files) + sum(len(name) + 1 for name in names)
        return size > FILES_BYTES_MAX or len(self.files) > FILES_MAX
