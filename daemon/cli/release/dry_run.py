"""Shows what a release would do, for `job plan` and `deploy -dry-run`."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from daemon.api.jobs import JOB_PLAN, JobPlanResponse
from daemon.cli.connection.session import Session
from daemon.cli.job_file import Loaded
from daemon.cli.release.choice import release_of
from daemon.cli.release.options import ReleaseOptions
from daemon.cli.terminal.text import clean
from daemon.cli.uploads.folders import read_folders
from daemon.model.errors import Conflict, PermissionDenied
from daemon.model.releases.wishes import with_unset
from daemon.model.storage.shared_volumes import without_volumes
lazy from daemon.cli.compose.migrations import with_migration_basis
lazy from daemon.cli.compose.own_node import own_node_id
lazy from daemon.cli.compose.provisions import needed
lazy from daemon.compose.plan import ProjectPlan
lazy from daemon.jobspec.hidden import hidden_in_diff

PLAN_S = 60.0


class DryRun:
    """Making one runs the release's checks, and prints what it would write besides the job. Raises: EncampError."""

    def __init__(self, session: Session, loaded: Loaded, options: ReleaseOptions) -> None:
        self._session = session
        self._plan = loaded.plan
        self._job = with_unset(read_folders(loaded.job, loaded.file).job, options.unset)
        command = "`deploy`" if options.is_deploy else "`job run`"
        self.is_refused = False
        try:
            release_of(session, loaded, options).check()
        except (Conflict, PermissionDenied) as refusal:
            session.console.note(f"{command} would fail: {refusal.message}")
            self.is_refused = True
        self.writes = []
        if self._plan is not None:
            self._job = with_migration_basis(session, self._job, self._plan.cluster.job)
            resources = needed(self._job, self._plan, is_pinned_later=True)
            with session.reading():
                self.writes = [
                    (each.key, action) for each in resources if (action := each.compare(session).action)
                ]
        for key, action in self.writes:
            session.console.note(clean(f"{command} would {action} the {key}."))
        builds = self._plan.builds if self._plan is not None and options.builds and not options.source else ()
        for build in builds:
            session.console.note(
                clean(f"{command} would build {build.image}; if it is new, its services are replaced.")
            )

    def answers(self, *, with_diff: bool) -> Iterator[tuple[str, JobPlanResponse]]:
        """The servers' plan in each of the job's regions."""
        session, job = self._session, self._job
        regions = job.multiregion.names if job.multiregion is not None else [session.settings.region]
        for region in regions:
            ask = partial(
                session.call,
                JOB_PLAN,
                diff=with_diff,
                timeout_s=PLAN_S,
                namespace=job.namespace,
                region=region,
            )
            yield region, ask(job=job) if self._plan is None else self._of_project(ask, self._plan)

    def printable(self, answer: JobPlanResponse) -> JobPlanResponse:
        """Without the private values of a project."""
        if self._plan is None or answer.diff is None:
            return answer
        return replace(answer, diff=hidden_in_diff(answer.diff, self._plan.cluster.job, self._job))

    def _of_project(self, ask: Callable[..., JobPlanResponse], plan: ProjectPlan) -> JobPlanResponse:
        """The volumes that the release would write first count as existing."""
        session, job = self._session, self._job
        names = {key.name for key, _ in self.writes if key.kind == "volume"}
        if not names:
            return ask(job=job)
        if job.uses_private_network:
            return ask(job=job, new_volumes=tuple(sorted(names)))
        if job.colocate and plan.cluster.job is None:
            node_id = plan.place.node_id or own_node_id(job, plan, session)
            # if no node can take them, the plan without them explains why
            with suppress(Conflict):
                answer = ask(job=job, new_volumes=tuple(sorted(names)), new_volumes_node_id=node_id)
                if answer.node_name:
                    session.console.note(clean(f"These volumes would be on node {answer.node_name}."))
                return answer
        answer = ask(job=without_volumes(job, names))
        # without its volumes, a new project may go anywhere
        return answer if plan.cluster.running_tasks else replace(answer, node_name="")
