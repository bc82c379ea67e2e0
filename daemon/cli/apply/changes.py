"""Plans and applies the changes of one set.

Theory: an object is recorded before it is created, so a run that is interrupted anywhere can simply be repeated. The
create index tells a recorded object from one that somebody else has made later under the same name. A run has two
steps, `apply` and `finish`. While the jobs become healthy between them, the lock is free for a run that corrects them.
"""

import uuid
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.cli.apply import resources
from daemon.cli.apply.folder import Folder
from daemon.cli.apply.jobs import DeclaredJob
from daemon.cli.apply.others import Others
from daemon.cli.apply.prune import LeftOver
from daemon.cli.apply.record import ADOPTED, SUBMITTED, Entry, Record
from daemon.cli.apply.resources import CREATE, REMOVE, UPDATE, Difference, Key, Named, Resource
from daemon.cli.connection.session import Session
from daemon.cli.following.follow import require_verdicts
from daemon.cli.job_file import Loaded
from daemon.cli.release.options import ReleaseOptions
from daemon.cli.terminal.text import clean, many
from daemon.jobspec.rules.limits import check_limits
from daemon.model.enums import JobHealth
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.job import Job
from daemon.model.networking.route_changes import shared_resource
from daemon.model.releases.rollout import for_region
from daemon.model.releases.wishes import with_unset
from daemon.model.scopes import Namespace
lazy from daemon.cli.release.project import ProjectRelease

WATCHING = ReleaseOptions(is_declared=True, is_unattended=True)
_MARKS = {CREATE: "+", UPDATE: "~", REMOVE: "-"}


class Prune(Enum):
    """When the jobs that are left over are removed. Other objects are always removed last."""

    NEVER = auto()
    FIRST = auto()
    LAST = auto()


class Change(NamedTuple):
    """One step of a plan."""

    key: Key
    difference: Difference


@dataclass
class Run:
    """One `apply` of a set."""

    session: Session
    record: Record
    folder: Folder
    declared: Sequence[Resource]
    prune: Prune = Prune.NEVER
    options: ReleaseOptions = WATCHING
    #: after `plan`: the stored record has all that the folder declares, and no run waits to remove anything.
    is_recorded: bool = False
    _remarks: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        """Nothing is asked yet."""
        self.left_over = LeftOver(self.session, self.record)
        self.jobs = [each for each in self.declared if isinstance(each, DeclaredJob)]
        for each in self.jobs:
            each.job = with_unset(each.job, self.options.unset)
        # volumes are never removed, so they need no entry
        self._keys = {key for each in self.declared for key in each.keys if key.kind != "volume"}
        self._releases = {
            each.key: ProjectRelease(
                self.session, Loaded(each.job, each.source, each.project), self.options, self.record.keep_lock
            )
            for each in self.jobs
            if each.project is not None
        }

    def check(self) -> None:
        """Run the checks of each Compose project that has changed. Raises: EncampError."""
        for each in self.jobs:
            if (release := self._releases.get(each.key)) is not None:
                release.check()
                each.job = with_unset(each.job, release.unset)

    def build(self, cleanup: ExitStack) -> None:
        """Build their missing images. Raises: EncampError."""
        if self.jobs:
            require_verdicts(self.session)
        for release in self._releases.values():
            cleanup.enter_context(release).build()

    def plan(self) -> list[Change]:
        """Compare everything. Raises: InvalidInput, with all that the servers would refuse."""
        if self.prune is not Prune.NEVER and not self.declared:
            raise InvalidInput(
                "the folder declares nothing, and -prune would remove the whole set; nothing was applied"
            )
        self.is_recorded = self._keys <= self.record.entries.keys() and not self.record.notes.get("pruning")
        self.find_left_over()
        self._share()
        changes: dict[Key, Difference] = {}
        spaces: dict[str, Namespace] = {}
        refused = []
        for each in self.declared:
            self.record.keep_lock()
            try:
                if (difference := self._compare(each, changes, spaces.get(each.key.namespace))).action:
                    changes[each.key] = difference
                    if isinstance(each, Named) and each.key.kind == "namespace":
                        spaces[each.key.name] = each.spec
            except (InvalidInput, PermissionDenied, NotFound, Conflict) as error:
                refused.append(f"{each.key}: {error.message}")
        if refused:
            raise InvalidInput(
                f"the servers refuse {many(len(refused), 'object')}; nothing was applied:\n\n"
                + "\n".join(refused)
            )
        self._leave_out_ended(changes)
        if self.prune is not Prune.NEVER:
            changes |= dict.fromkeys(self.left_over.removable, Difference(REMOVE))
        return [Change(*each) for each in changes.items()]

    def find_left_over(self) -> None:
        """Fill `left_over`."""
        self.left_over.find(self.folder, self.declared)

    def _share(self) -> None:
        """An object that is new to this set may come from another one. Then both own it."""
        self._remarks, new = [], sorted(self._keys - self.record.entries.keys())
        for other in Others(self.session, self.record).sets if new else ():
            for key in filter(other.entries.__contains__, new):
                self._remarks.append(f"  {key} is also in the {other}")
                if self.record.entries.get(key, Entry()).create_index == ADOPTED:
                    self.record.entries[key] = other.entries[key]

    def _compare(self, each: Resource, planned: dict[Key, Difference], space: Namespace | None) -> Difference:
        """`space`: its namespace, if the plan creates or changes that."""
        is_new = space is not None and planned[Key("namespace", "", "", space.name)].action == CREATE
        if not isinstance(each, DeclaredJob):
            return Difference(CREATE) if is_new else each.compare(self.session)
        job = each.job
        each.replaces = self._replaced_by(each)
        if space is not None:
            job = replace(job, node_pool=job.node_pool or space.default_pool)
            self._check_places(job, space, planned)
        if is_new:
            each.absent, each.modify_index = each.keys, 0
            return Difference(CREATE)
        try:
            return each.compare(self.session, job)
        except InvalidInput, NotFound:
            # the servers cannot judge the job before its namespace or pool is as the folder says
            if space is None and Key("pool", "", "", job.node_pool) not in planned:
                raise
            return each.look_up(self.session)

    def _replaced_by(self, declared: DeclaredJob) -> tuple[str, ...]:
        """The ids of the pruned jobs whose routes it takes over. Raises: InvalidInput, if they must stop first."""
        if self.prune is Prune.NEVER:
            return ()
        predecessors = self.left_over.predecessors(declared.key, declared.job)
        for old in predecessors:
            for group in old.task_groups:
                if self.prune is Prune.LAST and (shared := shared_resource(group, declared.job.task_groups)):
                    raise InvalidInput(
                        f"it cannot take over the routes of job {old.id!r} without an outage, because both use "
                        f"{shared}; -prune-first stops that job first"
                    )
        return tuple(old.id for old in predecessors)

    @property
    def handing_over(self) -> set[Key]:
        """The jobs that serve routes until their successors are healthy."""
        return {job.key._replace(name=name) for job in self.jobs for name in job.replaces} & {*self.to_remove}

    def _check_places(self, job: Job, space: Namespace, planned: dict[Key, Difference]) -> None:
        """Judge a job by what its namespace will be. Raises: InvalidInput."""
        for part in [for_region(job, name) for name in job.multiregion.names] if job.multiregion else [job]:
            problems = [str(each) for each in check_limits(part, space) if not each.is_warning]
            # a job may use a pool that its submitter may not read
            with suppress(PermissionDenied):
                pool = Key("pool", "", "", part.node_pool)
                if pool not in planned and resources.stored(self.session, pool) is None:
                    problems.append(f"node_pool: nonexistent node pool {part.node_pool!r}")
            if problems:
                raise InvalidInput("; ".join(problems))

    def _leave_out_ended(self, changes: dict[Key, Difference]) -> None:
        """A garbage-collected batch job runs again only if it has changed, or another job would wait for it."""
        ended = {
            each.key: each
            for each in self.jobs
            if each.digest
            and each.digest == self.record.entries.get(each.key, Entry()).digest
            and changes.get(each.key, Difference()).action == CREATE
        }
        live = [each for each in self.jobs if each.key not in ended]
        while live:
            waiting = live.pop()
            for key in waiting.needs & ended.keys():
                changes[key] = Difference(
                    CREATE, (f"it runs again, because the {waiting.key} depends on it",)
                )
                live.append(ended.pop(key))
        for key in ended:
            del changes[key]

    def lines(self, changes: Sequence[Change]) -> list[str]:
        """A plan for people."""
        lines = [
            line
            for key, (action, details) in changes
            for line in (f"{_MARKS[action]} {key}", *(f"    {each}" for each in details))
        ]
        counts = Counter(each.difference.action for each in changes)
        unchanged = len(self.declared) - counts[CREATE] - counts[UPDATE]
        summary = ", ".join([*(f"{counts[each]} to {each}" for each in _MARKS), f"{unchanged} unchanged."])
        lines += self._remarks
        lines += [f"  {key} is not pruned: {reason}" for key, reason in self.left_over.kept.items()]
        if self.prune is Prune.NEVER:
            lines += [f"  {key} is no longer declared; -prune removes it" for key in self.left_over.removable]
        return [*map(clean, lines), *([""] if lines else []), summary]

    def _upload_folders(self, job: DeclaredJob) -> None:
        if job.folders is not None:
            job.folders.upload(self.session, job.key.at(self.session)["region"], self.record.keep_lock)

    def apply(self, changes: Sequence[Change], mark: str = "") -> str:
        """Write what the plan says that was just made under the record's lock. Raises: EncampError.

        Returns the mark by which `finish` knows that no other run has come between; "" if nothing is to be removed.
        `mark`: that of a run of the same folder, whose removals remain due.
        """
        record, actions = self.record, {key: difference.action for key, difference in changes}
        if any(each.key in actions for each in self.jobs):
            require_verdicts(self.session)
        for key, release in self._releases.items():
            if actions.get(key) == UPDATE:
                release.pin()
            elif key in actions:
                release.check()
        # a failed upload should apply nothing, so only the jobs of a new namespace upload later
        new_namespaces = {key.name for key in actions if key.kind == "namespace" and actions[key] == CREATE}
        for job in self.jobs:
            if job.key in actions and job.key.namespace not in new_namespaces:
                self._upload_folders(job)
        created = {
            key
            for each in self.declared
            if each.key in actions
            for key in (
                each.absent if isinstance(each, DeclaredJob) else each.keys * (actions[each.key] == CREATE)
            )
        } & self._keys
        # other sets must not remove what this one declares, whoever has created it
        record.entries = (
            dict.fromkeys(self._keys, Entry()) | record.entries | dict.fromkeys(created, Entry(0))
        )
        mark = record.notes["pruning"] = uuid.uuid4().hex[:8] if REMOVE in actions.values() else mark
        record.save()
        if self.prune is Prune.FIRST:
            self.left_over.remove([key for key in actions if key.kind == "job"])
        try:
            for each in self.declared:
                update: dict[str, Any] = {}
                if each.key in actions:
                    record.keep_lock()
                    if isinstance(each, DeclaredJob) and each.key.namespace in new_namespaces:
                        self._upload_folders(each)
                    index = self._write(each)
                    update = {"create_index": index} if each.key in created else {}
                    self.session.console.progress(
                        [clean(f"{actions[each.key].capitalize()}d the {each.key}.")]
                    )
                if each.key in self._keys:
                    entry, digest = (
                        record.entries[each.key],
                        each.digest if isinstance(each, DeclaredJob) else "",
                    )
                    if each.key in actions or digest != entry.digest:
                        update |= {"digest": digest, "outcome": SUBMITTED if digest else JobHealth.COMPLETE}
                    record.entries[each.key] = entry._replace(**update)
        finally:
            record.save()
        return mark

    def _write(self, resource: Resource) -> int:
        if isinstance(resource, DeclaredJob) and resource.key in self._releases:
            return self._releases[resource.key].submit(partial(resource.write, self.session))
        return resource.write(self.session)

    def outcomes(self, health: Mapping[Key, str]) -> dict[Key, Entry]:
        """The entries of the batch jobs that have ended otherwise than the record says."""
        return {
            each.key: entry._replace(outcome=word)
            for each in self.jobs
            if (word := health.get(each.key)) in (JobHealth.COMPLETE, JobHealth.FAILED)
            and (entry := self.record.entries.get(each.key)) is not None
            and entry.digest == each.digest != ""
            and entry.outcome != word
        }

    def finish(self, health: Mapping[Key, str], mark: str, removed: Collection[Key]) -> None:
        """Record how batch jobs have ended, and remove those of the objects that are still left over."""
        if not removed and not self.outcomes(health):
            return
        with self.record.locked():
            self.record.entries |= self.outcomes(health)
            if removed and self.record.notes.get("pruning", "") != mark:
                self.session.console.warn("nothing was removed, because the set was applied again meanwhile")
            elif removed:
                self.find_left_over()
                self.left_over.keep_returned(self.folder)
                for key in filter(self.left_over.kept.__contains__, removed):
                    self.session.console.warn(clean(f"the {key} is not pruned: {self.left_over.kept[key]}"))
                self.record.notes["pruning"] = ""
                self.left_over.remove(removed)
            self.record.save()

    @property
    def to_remove(self) -> list[Key]:
        """What `finish` has to remove after `apply`."""
        return [] if self.prune is Prune.NEVER else list(self.left_over.removable)
