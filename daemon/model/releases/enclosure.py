"""Enclosure: what a command sends inside a job, although it is no part of any version. Pure."""

from typing import ClassVar

from daemon.model.base import Wire
from daemon.model.releases.history import ReleaseWish
from daemon.model.releases.project_files import ProjectFiles
from daemon.model.releases.task_variables import EnvFile


class TaskValues(Wire, frozen=True, kw_only=True):
    """The values of the names in a task's `encrypted_env`, in clear."""

    group: str
    task: str
    values: dict[str, str]
    #: those of its recipes that the command has, in the syntax of a recipe.
    variables: dict[str, str] = {}
    env_files: tuple[EnvFile, ...] = ()

    newer: ClassVar[dict[str, int]] = {"variables": 7, "env_files": 7}

    def __repr__(self) -> str:
        """Without the values."""
        return f"TaskValues({self.group}, {self.task})"


class SentFile(Wire, frozen=True, kw_only=True):
    """The content of an encrypted template, in clear."""

    group: str
    task: str
    destination: str
    content: bytes

    def __repr__(self) -> str:
        """Without the content."""
        return f"SentFile({self.task}, {self.destination})"


class Enclosure(Wire, frozen=True, kw_only=True):
    """Admission takes it out of the job."""

    tasks: tuple[TaskValues, ...] = ()
    #: for `Job.env_file_tasks`.
    env_file_tasks: tuple[str, ...] | None = None
    #: for `Job.files_id`; without files, if they are too large.
    files: ProjectFiles | None = None
    release: ReleaseWish | None = None
    sent: tuple[SentFile, ...] = ()
    #: by name. One that is missing keeps its value.
    secrets: dict[str, bytes] = {}
    #: the names whose values may be lost. None: the command is of 0.6, or has not said.
    unset: tuple[str, ...] | None = None

    newer: ClassVar[dict[str, int]] = {"release": 7, "sent": 7, "secrets": 7, "unset": 7}

    def __repr__(self) -> str:
        """Without the values."""
        return "Enclosure()"

    @property
    def has_values(self) -> bool:
        return bool(self.tasks or self.sent or self.secrets)

    def sent_by_place(self) -> dict[tuple[str, str, str], bytes]:
        """The contents by the names of group and task, and the destination."""
        return {(file.group, file.task, file.destination): file.content for file in self.sent}

    def by_task(self) -> dict[tuple[str, str], dict[str, str]]:
        """The values by the names of group and task."""
        return {(given.group, given.task): given.values for given in self.tasks}
