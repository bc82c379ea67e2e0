"""Enclosure: what a command sends inside a job, although it is no part of any version. Pure."""

from typing import ClassVar

from daemon.model.base import Wire
from daemon.model.releases.history import ReleaseWish
from daemon.model.releases.project_files import ProjectFiles


class TaskValues(Wire, frozen=True, kw_only=True):
    """The values of the names in a task's `encrypted_env`, in clear."""

    group: str
    task: str
    values: dict[str, str]

    def __repr__(self) -> str:
        """Without the values."""
        return f"TaskValues({self.group}, {self.task})"


class Enclosure(Wire, frozen=True, kw_only=True):
    """Admission takes it out of the job."""

    tasks: tuple[TaskValues, ...] = ()
    #: for `Job.env_file_tasks`.
    env_file_tasks: tuple[str, ...] | None = None
    #: for `Job.files_id`; without files, if they are too large.
    files: ProjectFiles | None = None
    release: ReleaseWish | None = None

    newer: ClassVar[dict[str, int]] = {"release": 7}

    def by_task(self) -> dict[tuple[str, str], dict[str, str]]:
        """The values by the names of group and task."""
        return {(given.group, given.task): given.values for given in self.tasks}
