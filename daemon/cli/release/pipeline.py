"""Release: the steps from a job that was read to its submission.

Theory: a command chooses the options, and how far to go. It never chooses the order: each step first runs those before
it, and none runs twice. Nothing in the cluster changes before all checks have passed, and nothing that a running job
uses changes before its nodes have the new images.
"""

from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from functools import cached_property
from typing import Self
lazy from pathlib import Path

from msgspec.structs import replace

from daemon.api.jobs import JOB_GET, JOB_PLAN
from daemon.cli.connection.session import Session
from daemon.cli.job_file import Loaded
from daemon.cli.release.lost_values import with_consent
from daemon.cli.release.options import ReleaseOptions
from daemon.cli.uploads.folders import upload_folders
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.job import Job
from daemon.model.releases.wishes import unset_in, with_unset, with_wish
lazy from daemon.cli import git
lazy from daemon.cli.commands.volume.backups import back_up_job
lazy from daemon.cli.images.shipment import Shipment
lazy from daemon.cli.release.colleagues import Colleagues, is_overtaken
lazy from daemon.compose.build import Build
lazy from plugins.images import UPLOAD_SCHEME

#: submits a job, and returns a number for the caller of `Release.submit`.
Send = Callable[[Job], int]


class Release:
    """Releases a job file. Leaving the block removes the temporary tags of its builds. Steps raise EncampError."""

    def __init__(
        self,
        session: Session,
        loaded: Loaded,
        options: ReleaseOptions,
        meanwhile: Callable[[], None] = lambda: None,
    ) -> None:
        """`meanwhile` is called every second while images travel."""
        self._session = session
        self._loaded = loaded
        self._options = options
        self._meanwhile = meanwhile
        self._job = with_unset(loaded.job, options.unset)
        self._cleanup = ExitStack()
        self._steps_left = {
            self._check: "checks",
            self._build: "builds",
            self._pin: "images for the nodes",
            self._provide: "volumes and values",
        }

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *about: object) -> None:
        self._cleanup.close()

    @property
    def tip(self) -> str:
        """After `check`: what git calls the commit that is released."""
        return "HEAD"

    def ask_ahead(self) -> None:
        """Begin the first requests of `check`, in a block of `Session.reading`."""

    def check(self) -> None:
        """Raise what the release would be refused for, and ask what the user must confirm. It changes nothing."""
        self._run_through(self._check)

    @property
    def unset(self) -> tuple[str, ...]:
        """The names whose values the user has let go, also during the checks."""
        return unset_in(self._job)

    def build(self) -> None:
        """Build the images, and push or upload them."""
        self._run_through(self._build)

    def pin(self) -> Job:
        """The job with the pins of its images, which its nodes have by then."""
        self._run_through(self._pin)
        return self._job

    def submit(self, send: Send) -> int:
        """Provide what the job needs, and send it."""
        self._run_through(self._provide)
        return self._send(send)

    def submit_in_turn(self, send: Send, colleagues: Colleagues) -> int:
        """Like `submit`, after the release that is under way. Raises Conflict if another one has come meanwhile."""
        self._run_through(self._provide)
        self._job = with_wish(self._job, seen_version=colleagues.seen_version)
        while True:
            try:
                if self._options.backs_up:
                    with self._session.console.stopwatch.part("backup"):
                        self._back_up()
                return self._send(send)
            except Conflict as refusal:
                if not (is_overtaken(refusal) and colleagues.wait(self._session, self._job)):
                    raise

    def _run_through(self, last: Callable[[], None]) -> None:
        while last in self._steps_left:
            step = next(iter(self._steps_left))
            with self._session.console.stopwatch.part(self._steps_left.pop(step)):
                step()

    def _check(self) -> None:
        """The servers check a job file when they get it."""
        if self._options.source:
            raise InvalidInput("-from is for the environments of a Compose project")

    def _build(self) -> None:
        self._job = upload_folders(self._session, self._job, self._loaded.file)
        if self._options.pins:
            self._record_commit()
            self._shipment.build(self._builds(), always=self._options.builds)
            self._shipment.publish()

    def _pin(self) -> None:
        if self._options.pins:
            self._job = self._shipment.pin(self._job, is_required=not self._options.is_deploy)
        elif any(group.routed for group in self._job.task_groups):
            self._shipment.fetch_for_routes(self._job)

    def _provide(self) -> None:
        """The volumes and variables of a job file are its author's business."""

    def _send(self, send: Send) -> int:
        return self._with_consent(send)

    def _with_consent[T](self, ask: Callable[[Job], T]) -> T:
        """Sends the job again if it would lose a value, and the user accepts that."""
        try:
            return ask(self._job)
        except Conflict as refusal:
            self._job = with_consent(self._session.console, self._job, refusal, may_ask=self._options.may_ask)
        return ask(self._job)

    @cached_property
    def _shipment(self) -> Shipment:
        return Shipment(self._session, self._job, self._cleanup, self._meanwhile, pulls=self._options.pulls)

    def _record_commit(self) -> None:
        """The git commit of the file's folder, if that has one."""
        if self._loaded.file != "-":
            folder = Path(self._loaded.file).parent
            commit = git.commit_of(folder)
            self._job = replace(self._job, commit=commit)
            if commit:
                self._job = with_wish(
                    self._job, subject=git.subject_of(folder), commit_time_s=git.time_of(folder)
                )

    def _builds(self) -> Sequence[Build]:
        """`encamp deploy` builds an image `upload://NAME` without a tag from the Dockerfile beside the file."""
        folder = Path(self._loaded.file).parent
        if not (self._options.is_deploy and (folder / "Dockerfile").is_file()):
            return ()
        images = {task.pinnable_image for task in self._job.tasks}
        names = sorted(name for name in images if name.startswith(UPLOAD_SCHEME) and name.count(":") == 1)
        if len(names) > 1:
            raise InvalidInput(
                f"one Dockerfile cannot build both {names[0]} and {names[1]}; upload the others with "
                "`encamp image push NAME:TAG`, and name them with their tags"
            )
        return [
            Build(
                name,
                (),
                str(folder),
                (),
                inline="",
                environment={},
                tries_pull=False,
                is_always=True,
                project_folder=str(folder),
            )
            for name in names
        ]

    def _back_up(self) -> None:
        """Raises Conflict if there is no backup, so that nothing is released."""
        session, job = self._session, self._job
        namespace = job.namespace or session.namespace
        if not self._is_update():
            return
        session.console.progress([f'==> Backing up "{job.id}"'])
        try:
            back_up_job(session, job.id, namespace)
        except (NotFound, Conflict) as error:
            raise Conflict(f"nothing was released: {error.message}") from None
        self._job = with_wish(self._job, is_backed_up=True)

    def _is_update(self) -> bool:
        """A first deployment has no data, and a repeated one has its backup. Raises what the release is refused for."""
        session, job = self._session, self._job
        try:
            plan = self._with_consent(
                lambda job: session.call(JOB_PLAN, job=job, only_diff=True, namespace=job.namespace)
            )
        except PermissionDenied:
            with suppress(NotFound):
                return bool(session.call(JOB_GET, id=job.id, namespace=job.namespace))
            return False
        return bool(plan.job_modify_index) and plan.diff is not None
