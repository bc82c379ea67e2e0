"""ProjectRelease: what the steps of a release do for a Compose project."""

import dataclasses
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path

from msgspec.structs import replace

from daemon.cli import git
from daemon.cli.apply.resources import CREATE
from daemon.cli.compose import guards, local_engine, rights
from daemon.cli.compose.admission import require_admission
from daemon.cli.compose.migrations import with_migration_basis
from daemon.cli.compose.mount_data import check_edits, check_images
from daemon.cli.compose.provisions import needed
from daemon.cli.connection.session import Session
from daemon.cli.job_file import Loaded
from daemon.cli.release.options import ReleaseOptions
from daemon.cli.release.pipeline import Release, Send
from daemon.cli.terminal.text import clean
from daemon.jobspec.difftypes import JobDiff
from daemon.jobspec.file_diff import changed_secrets
from daemon.jobspec.hidden import changed_values
from daemon.model.errors import DeadlineExceeded, InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.model.job import Job
from daemon.model.networking.mapped_ports import with_undecided_ports
from daemon.model.releases.enclosure import Enclosure
from daemon.model.releases.projects import has_plain_values
from daemon.model.releases.wishes import with_meant, with_wish
lazy from daemon.cli.compose.adoption import Adoption
lazy from daemon.cli.release.environments import Promotion, build_settings, require_branch, require_files_of


class ProjectRelease(Release):
    def __init__(
        self,
        session: Session,
        loaded: Loaded,
        options: ReleaseOptions,
        meanwhile: Callable[[], None] = lambda: None,
    ) -> None:
        super().__init__(session, loaded, options, meanwhile)
        assert loaded.plan is not None
        self._plan = loaded.plan
        self._stored = loaded.plan.cluster.job
        #: the file asks for no other container, so a newer image must not bring one about.
        self._keeps_images = False
        self._promotion: Promotion | None = None
        if not options.is_rehearsal:
            folder = Path(loaded.file).parent
            enclosure = self._job.enclosure or Enclosure()
            sources = loaded.plan.value_origins.sources(enclosure, partial(git.is_tracked, folder))
            self._job = with_wish(
                self._job,
                origin=git.origin_of(folder) if loaded.file != "-" else None,
                sources=sources,
                # `apply` has its own record of which folder owns a job
                is_named_by_folder=loaded.plan.is_named_by_folder and not options.is_declared,
                is_declared=options.is_declared,
            )
            self._job = with_meant(self._job, options.mine)
        if options.adopts and loaded.plan.cluster.guards_ports and not loaded.plan.cluster.has_private_ports:
            # whoever reaches them under Compose must not lose them by the adoption
            self._job = with_undecided_ports(self._job, lambda port: replace(port, public=True))

    @cached_property
    def _adoption(self) -> Adoption | None:
        return Adoption(self._session, self._job, self._plan) if self._options.adopts else None

    @property
    def tip(self) -> str:
        return super().tip if self._promotion is None else self._promotion.record.commit

    def ask_ahead(self) -> None:
        rights.ask_ahead(self._session, self._job)

    def _check(self) -> None:
        session, job, plan, options = self._session, self._job, self._plan, self._options
        if options.is_rehearsal:
            return
        self._check_environment()
        self._require_rights()
        # `apply` changes the volumes also of a job that stays as it is
        guards.confirm_end_of_backups(session.console, job, plan, options)
        if not self._admit():
            return
        guards.check_update(session.console, job, plan.cluster, options)
        if self._adoption is not None:
            self._adoption.confirm(may_ask=options.may_ask)
            return
        local_engine.require_settings(session, job, plan)
        if not options.is_unattended:
            local_engine.require_not_in_compose(session, job, plan)
            local_engine.warn_of_docker_volumes(session, plan)
        # a plan needs neither the right to ask a node, nor that node
        with suppress(*((PermissionDenied, Unavailable, DeadlineExceeded) if options.is_dry else ())):
            check_edits(session, job, plan, options.prefer)

    def _check_environment(self) -> None:
        environment, options = self._plan.environment, self._options
        if options.source:
            self._promotion = Promotion(self._session, self._job, self._plan, options.source)
        if environment is not None and not options.any_branch:
            commit = self._promotion.record.commit if self._promotion is not None else ""
            require_branch(environment, Path(self._loaded.file).parent, commit)
            require_files_of(commit, Path(self._loaded.file).parent, self._plan)

    def _require_rights(self) -> None:
        try:
            rights.require_rights(self._session, self._job, self._plan, follows=self._options.follows)
        except PermissionDenied as refusal:
            is_for_another_token = "register-job" in refusal.details.get("capabilities", ())
            if not (self._options.is_dry and is_for_another_token):
                raise

    def _admit(self) -> bool:
        """Ask the servers about the job. Returns whether it is to be submitted."""
        options = self._options
        try:
            diff = self._with_consent(lambda job: require_admission(self._session, job, options.check_index))
        except InvalidInput, NotFound:
            if not options.is_declared:
                raise
            return (
                True  # the folder may be about to create its namespace, or to prune the owner of its routes
            )
        if self._stored is None:
            return True
        if options.is_declared:
            self._keeps_images = diff is None or (
                _only_converts(self._stored, diff) and not _changes_tasks(diff)
            )
            return diff is not None
        if diff is not None and not options.is_dry:
            self._session.console.progress(_notable_changes(diff))
        return True

    def _build(self) -> None:
        options, builds = self._options, self._plan.builds
        if self._promotion is not None:
            self._take_images(self._promotion)
            return
        is_all_built = not builds
        if builds and not (options.is_unattended or self._keeps_images):
            is_all_built = self._shipment.build(builds, always=options.builds, near=self._near(self._job))
            for name, is_needed in self._shipment.pushes():
                guards.confirm_first_push(name, self._stored, options, is_needed=is_needed)
            # `apply` may be about to create the namespace
            with suppress(*((NotFound,) if options.is_declared else ())):
                self._shipment.publish()
        if not is_all_built:
            # an image that is kept may be of any commit
            self._job = replace(self._job, commit="")
        elif not options.is_declared:
            self._record_commit()
            if builds:
                self._job = with_wish(self._job, builds=build_settings(self._job, builds))

    def _take_images(self, promotion: Promotion) -> None:
        self._shipment.take(promotion.fetch())
        record = promotion.record
        self._job = with_wish(
            replace(self._job, commit=record.commit),
            subject=record.subject,
            commit_time_s=record.commit_time_s,
            builds=record.builds,
        )

    def _pin(self) -> None:
        if self._stored is None and self._adoption is None:
            # its volumes decide on which node a new project runs, and so which one pulls its images
            self._write_needed(is_pinned_later=True)
        if not self._keeps_images:
            self._shipment.publish()
            job = self._free_uploaded_groups()
            self._job = replace(self._shipment.pin(self._near(job)), constraints=job.constraints)
            if not self._options.is_rehearsal:
                check_images(self._session, self._job, self._plan)
        self._job = with_migration_basis(self._session, self._job, self._stored)

    def _near(self, job: Job) -> Job:
        """The job with a constraint for the node on which it will start, if nothing else leads it there."""
        return job if self._adoption is None else self._adoption.near(job)

    def _free_uploaded_groups(self) -> Job:
        """A group was bound to its node only because no other one could get its image."""
        uploaded = self._shipment.uploaded
        free = {name for name, images in self._plan.bound_by_image.items() if images <= uploaded}
        groups = (
            replace(group, sticky_node=False) if group.name in free else group
            for group in self._job.task_groups
        )
        return replace(self._job, task_groups=tuple(groups))

    def _provide(self) -> None:
        """An adoption chooses the node of the volumes, and must be able to remove them again."""
        has_all = self._stored is None and self._plan.backup is None
        if self._adoption is None and not has_all:
            self._write_needed()

    def _write_needed(self, node_id: str = "", *, is_pinned_later: bool = False) -> None:
        """Create the new volumes. The `backup` block of the others changes with the job."""
        session, options = self._session, self._options
        policies = {}
        with session.reading():
            volumes = needed(self._job, self._plan, node_id=node_id, is_pinned_later=is_pinned_later)
            actions = [(volume, volume.compare(session).action) for volume in volumes]
        for volume, action in actions:
            stored = self._plan.cluster.backups.get(volume.key.name)
            # the backup of -backup needs a block first, and an adoption sends a job of its own
            if action == CREATE or (action and (options.adopts or (options.backs_up and not stored))):
                volume.write(session)
            # `apply` has made the other changes, in which a volume file wins
            elif action and not options.is_declared and volume.spec and volume.spec.backup:
                policies[volume.spec.name] = policy = volume.spec.backup
                if options.backs_up and stored and (first := stored.taken_like(policy)) != stored:
                    dataclasses.replace(volume, spec=replace(volume.spec, backup=first)).write(session)
        self._job = with_wish(self._job, backup_policies=policies)

    def _send(self, send: Send) -> int:
        if self._adoption is None:
            return send(self._job)
        return self._adoption.run(self._job, self._loaded.source, self._write_needed, send)


def _only_converts(stored: Job, diff: JobDiff) -> bool:
    """Whether the new version may merely store the same values in another form."""
    return has_plain_values(stored) or diff.type == "None"


def _changes_tasks(diff: JobDiff) -> bool:
    return any(task.type != "None" for group in diff.task_groups for task in group.tasks)


def _notable_changes(diff: JobDiff) -> list[str]:
    """Shown before the build, so that there is time to notice an outdated .env or checkout."""
    removed = [group.name for group in diff.task_groups if group.type == "Deleted"]
    values = changed_values(diff)
    lists = {
        "These values are added": values["Added"],
        "These values change": values["Edited"],
        "These values are removed": values["Deleted"],
        "These secrets change": changed_secrets(diff),
        "These services are removed": removed,
    }
    return [clean(f"==> {title}: {', '.join(names)}") for title, names in lists.items() if names]
