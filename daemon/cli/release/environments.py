"""What a release to an environment requires: its branch, and with -from the images of another environment."""

import hashlib
import os
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from msgspec.structs import replace

from daemon.api.jobs import JOB_VERSIONS
from daemon.api.releases import JOB_RELEASES
from daemon.cli import git
from daemon.cli.connection import connect
from daemon.cli.connection.session import Session
from daemon.cli.connection.settings import Settings
from daemon.cli.images.relay import copy_upload
from daemon.cli.terminal.text import clean
from daemon.compose.build import Build
from daemon.compose.environments import Environment
from daemon.compose.plan import ProjectPlan
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.releases.history import VersionRecord
from daemon.model.releases.pins import ImagePin
from daemon.model.storage.local_data import anonymous_paths, written_host_paths, written_volumes
from daemon.model.wording import some_names
from plugins.image_names import split_image
from plugins.images import UPLOAD_SCHEME


def require_branch(environment: Environment, folder: Path, commit: str = "") -> None:
    """The checkout must be the tip of the environment's branch, and `commit` must be on it. Raises: Conflict."""
    branch = environment.branch
    if not branch:
        return
    own, remedy = git.commit_of(folder), ""
    if not own:
        problem = "this folder is no git checkout"
    elif own.endswith(git.DIRTY):
        problem = "this folder has uncommitted changes, which `git status` lists"
    elif not git.is_tip_of(folder, branch):
        problem = "another one is checked out"
    elif commit.endswith(git.DIRTY):
        problem = "those images were built with uncommitted changes"
    elif commit and not git.has_commit(folder, commit):
        problem = f"this checkout lacks the commit {commit[:12]} of those images"
        remedy = f"check that commit out if it is the newest of {branch}, or run `git pull`; or "
    else:
        return
    raise Conflict(
        clean(
            f"nothing was released: {environment.label} takes only the branch {branch}, and {problem}; "
            f"{remedy}add -any-branch if you mean it"
        )
    )


def require_files_of(commit: str, folder: Path, plan: ProjectPlan) -> None:
    """Promoted images must come with the files with which they were tried. Raises: Conflict."""
    files = {*map(os.path.realpath, plan.files), *plan.read_files}
    if commit and (changed := files & git.changed_since(folder, commit)):
        problem = (
            f"{os.path.relpath(min(changed))} has changed since the commit {commit[:12]} of those images"
        )
        raise Conflict(clean(f"nothing was released: {problem}; release it there first, or add -any-branch"))


def build_settings(job: Job, builds: Sequence[Build]) -> dict[str, dict[str, str]]:
    """As in `VersionRecord.builds`."""
    by_image = {build.image: build for build in builds}
    return {
        task.name: {
            name: hashlib.sha256(text.encode(errors="replace")).hexdigest()[:16]
            for name, text in build.settings
        }
        for task in job.tasks
        if (build := by_image.get(task.pinnable_image)) is not None
    }


@contextmanager
def _session_of(source: Environment, target: Environment, session: Session) -> Iterator[Session]:
    if source.context == target.context:
        yield session.within(source.namespace or session.namespace)
        return
    settings = Settings(namespace=source.namespace)
    settings.project_context = source.context
    settings.merge_environment(os.environ)
    with connect.session(settings, is_typed=False) as other:
        yield other


class Promotion:
    """Takes the images of the release that another environment runs. Making one checks that it can.

    Raises: EncampError.
    """

    def __init__(self, session: Session, job: Job, plan: ProjectPlan, label: str) -> None:
        if plan.environment is None or label == plan.environment.label or label not in plan.environments:
            others = [
                each for each in plan.environments if plan.environment and each != plan.environment.label
            ]
            raise InvalidInput(
                f"-from takes another environment of the project: {', '.join(others) or 'it has none'}"
            )
        self._session = session
        self._job = job
        self._stored = plan.cluster.job
        self._source = plan.environments[label]
        self._target = plan.environment
        with _session_of(self._source, self._target, session) as source:
            self._released, self.record = self._healthy_release(source)
        self._require_same_builds(build_settings(job, plan.builds))
        self._pins = dict(self._choose_pins({build.image for build in plan.builds}))

    def _healthy_release(self, source: Session) -> tuple[Job, VersionRecord]:
        label, job_id = self._source.label, self._source.job
        try:
            versions = source.call(JOB_VERSIONS, id=job_id, allow_stale=False).versions
        except NotFound:
            raise NotFound(
                f"{label} was never deployed; run `encamp deploy -to {shlex.quote(label)}` first"
            ) from None
        records = {each.record.version: each.record for each in source.call(JOB_RELEASES, id=job_id).versions}
        number = records[versions[0].version].release
        for job in versions:
            if job.stable and records[job.version].release == number:
                return job, records[job.version]
        raise Conflict(
            f"nothing was released: release {number} of {label} has not become healthy; "
            f"`encamp releases -to {shlex.quote(label)}` shows it"
        )

    def _require_same_builds(self, wanted: Mapping[str, Mapping[str, str]]) -> None:
        source, target = self._source.label, self._target.label
        for service, settings in wanted.items():
            built_with = self.record.builds.get(service)
            if built_with is None:
                raise Conflict(
                    f'nothing was released: it is not known that {source} has built "{service}", and how. That takes '
                    f"`encamp deploy -to {shlex.quote(source)}`, and the right to submit jobs in its namespace"
                )
            if names := sorted({name for name, _ in settings.items() ^ built_with.items()}):
                raise Conflict(
                    f'nothing was released: {source} has built "{service}" with another {some_names(names)} than '
                    f"{target} needs; make them equal, or deploy without -from"
                )

    def _choose_pins(self, built: set[str]) -> Iterator[tuple[str, ImagePin]]:
        """By the target's names. A pulled image that holds data stays: another one would restart the database."""
        theirs = {task.name: task.image_pin for task in self._released.tasks}
        staying = set(self._images_with_data()) - built
        for task in self._job.tasks:
            name, pin = task.pinnable_image, theirs.get(task.name)
            is_usable = pin is not None and (
                pin.upload or (pin.digest and _is_same_repository(name, pin.image))
            )
            if name in built and not is_usable:
                raise Conflict(
                    f'nothing was released: the image of "{task.name}" in {self._source.label} is neither uploaded '
                    f"nor in the repository of {name}; give both the same `image`, or deploy without -from"
                )
            if (
                pin is not None
                and is_usable
                and (name in built or (name == pin.image and name not in staying))
            ):
                yield name, replace(pin, image=name, was_running=False, node_id="")

    def _images_with_data(self) -> Iterator[str]:
        if self._stored is None:
            return
        for group in self._stored.task_groups:
            for task in group.tasks:
                if any(
                    (*written_volumes(group, task), *anonymous_paths(group, task), *written_host_paths(task))
                ):
                    yield task.pinnable_image

    def fetch(self) -> dict[str, ImagePin]:
        """Give the target's namespace the uploads. Returns the pins by the names of the images."""
        commit = f", commit {self.record.commit[:12]}" if self.record.commit else ""
        self._session.console.progress(
            [clean(f"==> Taking the images of {self._source.label}: release {self.record.release}{commit}")]
        )
        target = self._session.within(self._job.namespace)
        names = {pin.upload: name for name, pin in self._pins.items() if pin.upload}
        with _session_of(self._source, self._target, self._session) as source:
            for upload_id, name in names.items():
                copy_upload(source, target, upload_id, name.removeprefix(UPLOAD_SCHEME), self._job.id)
        return self._pins


def _is_same_repository(one: str, other: str) -> bool:
    return split_image(one)[0] == split_image(other)[0]
