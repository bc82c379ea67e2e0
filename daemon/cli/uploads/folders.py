"""The folders that a job file names as a `source`. A job without one loads none of the other modules."""

import os
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from daemon.cli.connection.session import Session
from daemon.model.artifact import Artifact
from daemon.model.errors import InvalidInput
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.runs.batch import Workspace
lazy from daemon.folders.selection import project_files

if TYPE_CHECKING:
    from daemon.cli.uploads.folder_upload import FolderUpload


class Folders(NamedTuple):
    """`job`: with the ids that the uploads have, or will have."""

    job: Job
    uploads: tuple[FolderUpload, ...] = ()

    def upload(
        self, session: Session, region: str = "", meanwhile: Callable[[], None] = lambda: None
    ) -> None:
        """Send what the job's namespace lacks. `meanwhile` is called after each request. Raises: EncampError."""
        if self.job.multiregion is not None:
            # the servers refuse such a job, and say why
            return
        for folder in self.uploads:
            folder.send(session.within(self.job.namespace, region), self.job.id, meanwhile)


def upload_folders(session: Session, job: Job, file: str) -> Job:
    """Upload the folders of the job in this file, and return the job to submit. Raises: EncampError."""
    folders = read_folders(job, file, session=session.within(job.namespace))
    folders.upload(session)
    return folders.job


def read_folders(job: Job, file: str, root: str = "", session: Session | None = None) -> Folders:
    """Reads all folders, and uploads nothing. `root`: no folder may be outside of it.

    `session`: to refuse a folder that is too large before it is read. Raises: EncampError.
    """
    uploads: dict[tuple[str, ...], FolderUpload] = {}

    def with_id(artifact: Artifact) -> Artifact:
        # a job that was read from the cluster names its uploads already
        if not artifact.is_folder or artifact.upload:
            return artifact
        from daemon.cli.uploads.folder_upload import FolderUpload

        key = (artifact.source,)
        if key not in uploads:
            uploads[key] = FolderUpload.of_artifact(
                artifact.source, _path(artifact.source, file, root), session
            )
        return replace(artifact, upload=uploads[key].id)

    def workspace_with_id(group: TaskGroup, workspace: Workspace | None) -> Workspace | None:
        if workspace is None or workspace.upload:
            return workspace
        from daemon.cli.uploads.folder_upload import FolderUpload

        path = _path(workspace.source, file, root, "workspace")
        files = project_files(
            path, group.inputs, workspace.output, workspace.include, file, virtualenv=workspace.virtualenv
        )
        upload = FolderUpload(workspace.source, files, session)
        uploads[workspace.source, group.name] = upload
        return replace(workspace, upload=upload.id)

    def task_with_ids(group: TaskGroup, task: Task) -> Task:
        artifacts = tuple(map(with_id, task.artifacts))
        return replace(task, artifacts=artifacts, workspace=workspace_with_id(group, task.workspace))

    with_ids = job.with_tasks(task_with_ids)
    return Folders(with_ids, tuple(uploads.values())) if uploads else Folders(job)


def _path(source: str, file: str, root: str, block: str = "artifact") -> str:
    path = os.path.realpath(os.path.join(os.path.dirname(file), source))
    if root:
        names = os.path.relpath(path, os.path.realpath(root)).split("/")
        if names[0] == ".." or ".git" in names:
            raise InvalidInput(f"{file}: the {block} {source} points outside the repository")
    if block == "artifact" and os.path.isfile(path):
        # with its own name, which is not that of a link's target
        return os.path.join(os.path.dirname(file), source)
    if not os.path.isdir(path):
        advice = "name the folder that contains it" if os.path.exists(path) else "build it first"
        raise InvalidInput(
            f"{file}: the {block} {source} must be a folder, relative to the job file, but {path} is none; {advice}"
        )
    if not os.listdir(path) and block == "artifact":
        raise InvalidInput(f"{file}: the {block} {source} is an empty folder; build it first")
    return path
