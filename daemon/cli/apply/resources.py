"""The kinds of objects that a folder can declare: how each is compared with the cluster, written, and removed."""

import dataclasses
import hashlib
import os
import uuid
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import asdict, replace

from daemon.api import alerts, csi, jobs, variables, volumes
from daemon.api.allocs import ALLOC_LIST
from daemon.api.resources import RESOURCES
from daemon.cli import resources
from daemon.cli.commands import csi as csi_command
from daemon.cli.commands import volumes as volume_command
from daemon.cli.session import Session
from daemon.jobspec.difftypes import JobDiff
from daemon.jobspec.render import render_diff
from daemon.model.base import encode
from daemon.model.enums import JobType
from daemon.model.errors import Conflict, NotFound, PermissionDenied
from daemon.model.job import Job, JobSource, Task, TaskGroup
from daemon.model.local_data import anonymous_paths, leaves_anonymous_volume_unused
from daemon.model.rollout import for_region
from daemon.model.seeds import writable_copies
from daemon.model.shared_volumes import HAS_DOCKER, circle_of, volume_constraints, without_volumes
from daemon.model.volume import (
    MKDIR,
    SEEDED_SUFFIX,
    USUAL_CAPABILITIES,
    DynamicVolume,
    anonymous_name,
    node_changes,
)
lazy from daemon.cli.compose.local_engine import Nodes, require_not_in_compose, require_settings
lazy from daemon.cli.compose.mount_data import archive_of, check_edits
lazy from daemon.cli.compose.updates import has_new_images
lazy from daemon.cli.images.shipment import ask_hosts
lazy from daemon.cli.volume_archives import upload
lazy from daemon.compose.abandoned import mounted_at
lazy from daemon.compose.folders import Filling
lazy from daemon.compose.hidden import hidden_in_plan

if TYPE_CHECKING:
    from daemon.cli.images.shipment import Shipment
    from daemon.cli.uploads.folders import Folders
    from daemon.compose.storage import Needs
    from daemon.jobspec.csi_volume_file import CSIVolumeFile

CREATE, UPDATE, REMOVE = "create", "update", "remove"
#: the kinds that a name alone identifies, by the suffix of their files.
NAMED = {each.suffix: each for each in RESOURCES if each.suffix}
#: in the order in which they are written.
KINDS = (*NAMED, "volume", "variable", "job")
_JOB_S = 60.0


class Key(NamedTuple):
    """What identifies an object. The region is "" for that of the set, and for what all regions share."""

    kind: str
    region: str
    namespace: str
    name: str

    def __str__(self) -> str:
        where = f' in namespace "{self.namespace}"' if self.namespace not in ("", "default") else ""
        return f'{self.kind} "{self.name}"{where}' + (f' of region "{self.region}"' if self.region else "")

    def seen_from(self, home: str) -> Key:
        """The only spelling of it in a set of that region."""
        return self._replace(region="") if self.region == home else self

    def at(self, session: Session) -> dict[str, Any]:
        """The fields of a request about it."""
        return {"namespace": self.namespace, "region": self.region or session.settings.region}


class Difference(NamedTuple):
    """`action` is "" when there is none."""

    action: str = ""
    details: tuple[str, ...] = ()


@dataclass
class Resource(ABC):
    """One declared object."""

    key: Key

    @property
    def keys(self) -> tuple[Key, ...]:
        """All objects in the cluster that it stands for."""
        return (self.key,)

    @property
    def uses(self) -> set[Key]:
        """The objects that must not be removed while it is declared."""
        return used_by(self.key, None)

    @abstractmethod
    def compare(self, session: Session) -> Difference:
        """What the cluster lacks."""

    @abstractmethod
    def write(self, session: Session) -> int:
        """Create or update it. Returns the create index, if the object is new; 0: it is unknown."""


def stored(session: Session, key: Key) -> Any:
    """The object in the cluster; None when there is none. Not for volumes."""
    at = key.at(session) | {"allow_stale": False}
    try:
        if key.kind == "job":
            return session.call(jobs.JOB_GET, id=key.name, **at).job
        if key.kind == "variable":
            return session.call(variables.VARIABLE_GET, path=key.name, **at).variable
        return resources.get(session, NAMED[key.kind], key.name, **at)
    except NotFound:
        return None


def used_by(key: Key, spec: Any) -> set[Key]:
    """The namespace, node pool, quota and jobs without which an object cannot exist or start."""
    names = {"namespace": key.namespace}
    if key.kind == "job":
        names["pool"] = spec.node_pool
    elif key.kind == "namespace":
        names |= {"pool": spec.default_pool, "quota": spec.quota}
    needs = _dependencies(key, spec) if key.kind == "job" else set()
    return needs | {Key(kind, "", "", name) for kind, name in names.items() if name}


def _dependencies(key: Key, job: Job) -> set[Key]:
    names = {each.job for group in job.task_groups for each in job.dependencies(group)}
    return {key._replace(name=name) for name in names - {"", job.id}}


def remove(session: Session, key: Key) -> None:
    """Remove an object; a multiregion job only from the region of the key."""
    if key.kind == "job":
        session.call(jobs.JOB_DEREGISTER, id=key.name, purge=True, **key.at(session))
    elif key.kind == "variable":
        session.call(variables.VARIABLE_DELETE, path=key.name, **key.at(session))
    else:
        resources.delete(session, NAMED[key.kind], key.name)


def _changed(old: Any, new: Any, names: Any) -> Difference:
    differing = tuple(
        f"{name} {'is removed' if getattr(new, name) is None else 'changes'}"
        for name in names
        if getattr(old, name) != getattr(new, name)
    )
    return Difference(UPDATE if differing else "", differing)


@dataclass
class Named(Resource):
    """An object of one of the `NAMED` kinds, such as a namespace."""

    spec: Any

    @property
    def uses(self) -> set[Key]:
        """For a namespace, its quota and its default pool."""
        return used_by(self.key, self.spec)

    def compare(self, session: Session) -> Difference:
        """Field by field."""
        found = stored(session, self.key)
        if found is None:
            return Difference(CREATE)
        if self.key.kind == "quota":
            found = replace(found, limits=tuple(replace(each, hash=b"") for each in found.limits))
        if self.key.kind == "notifier" and self.spec.secrets:
            # the stored secrets cannot be read, so the leader compares them
            changed = session.call(alerts.NOTIFIER_COMPARE, notifier=self.spec).changed
            found = replace(
                found, **{key: each for key, each in self.spec.secrets.items() if key not in changed}
            )
        if self.key.kind == "backup-target" and self.spec.verify_data is None:
            self.spec = replace(self.spec, verify_data=found.verify_data)
        if self.key.kind == "policy":
            # a file has only the rules
            self.spec = replace(self.spec, description=found.description, job_acl=found.job_acl)
        return _changed(found, self.spec, (name for name in asdict(self.spec) if not name.endswith("_index")))

    def write(self, session: Session) -> int:
        """Replace all its settings."""
        resources.put(session, NAMED[self.key.kind], self.spec)
        return int(getattr(stored(session, self.key), "create_index", 0))


@dataclass(repr=False)
class Secrets(Resource):
    """A variable with the secrets of a Compose service."""

    items: dict[str, str]

    def compare(self, session: Session) -> Difference:
        """Other items of the variable do not count, and no value is shown."""
        found = stored(session, self.key)
        if found is None:
            return Difference(CREATE)
        differing = tuple(
            f"{name} changes" for name, value in self.items.items() if found.items.get(name) != value
        )
        return Difference(UPDATE if differing else "", differing)

    def write(self, session: Session) -> int:
        """Other items are kept."""
        found = stored(session, self.key)
        wish: dict[str, Any] = {
            "items": (found.items if found else {}) | self.items,
            "check_index": found.modify_index if found else 0,
        }
        wish["jobs"] = found.jobs if found else ()
        return session.call(variables.VARIABLE_PUT, path=self.key.name, **wish, **self.key.at(session)).index


@dataclass
class HostVolume(Resource):
    """A dynamic host volume, which its name identifies."""

    #: None: somebody else provides it.
    spec: DynamicVolume | None
    #: for those of a Compose project: the names of all of them, which must be on one node.
    beside: tuple[str, ...] = ()
    #: the id of that project's job, if it is colocated.
    job_id: str = ""
    #: a file or folder of that project with which it is filled.
    upload: str = ""
    #: it takes over files from the project's allocations, even from stopped ones.
    inherits: bool = False
    #: the project's `directory` will be registered on its node.
    needs_known_node: bool = False
    #: for that folder, if nothing else tells its node: finds the only one that could run the project, or "".
    find_only_node: Callable[[Session], str] | None = None
    #: the name of that project.
    project: str = ""
    #: if that project is in the private network: its groups that must be on this volume's node.
    private_groups: tuple[str, ...] = ()

    def merged(self, other: HostVolume) -> HostVolume:
        """Of two declarations, a volume file wins. One that only adds a backup block leaves the rest to the project."""
        first, second = (self, other) if other.spec is None or not self.beside else (other, self)
        own, theirs = first.spec, second.spec
        if (
            own
            and theirs
            and own.backup
            and own.plugin_id == MKDIR
            and not (own.node_id or own.node_pool or own.constraints or node_changes(theirs, own))
        ):
            return dataclasses.replace(second, spec=replace(theirs, backup=own.backup), project=first.project)
        return first

    def _all(self, session: Session) -> list[DynamicVolume]:
        return [
            each
            for page in session.pages(volumes.VOLUME_LIST, **self.key.at(session))
            for each in page.volumes
        ]

    def _node_of_job(self, session: Session) -> str:
        """A colocated job does not leave its node for a volume, so its first one must be created there."""
        with suppress(PermissionDenied):
            pages = session.pages(ALLOC_LIST, job=self.job_id, **self.key.at(session)) if self.job_id else ()
            return next(
                (
                    each.node_id
                    for page in pages
                    for each in page.allocations
                    if (self.inherits or not each.terminal)
                    and (not self.private_groups or each.task_group in self.private_groups)
                ),
                "",
            )
        return ""

    def _own(self, session: Session) -> DynamicVolume | None:
        return next((each for each in self._all(session) if each.name == self.key.name), None)

    def compare(self, session: Session) -> Difference:
        """The volume of a Compose project only has to exist."""
        if self.spec is None:
            return Difference()
        found = self._own(session)
        if found is None or (self.upload and found.is_unfilled):
            return Difference(CREATE)
        if not self.beside:
            return _changed(found, self.spec, (*node_changes(found, self.spec), "backup"))
        if self.spec.backup is None:
            return Difference()
        if (
            self.private_groups
            and (count := sum(other.name == found.name for other in self._all(session))) > 1
        ):
            session.console.warn(
                f'{count} nodes have a volume "{found.name}", one for each replica, and only one of them is backed '
                "up; keep that data in a named volume, or set `x-encamp: {stateless: true}`"
            )
        difference = _changed(found, self.spec, ("backup",))
        if difference.action and found.backup is not None and self._is_of_others(found):
            session.console.warn(
                f'the volume "{found.name}" keeps its backup block, because the project "{self.project}" has not '
                "created it; change it in the project that has, or with a volume file"
            )
            return Difference()
        return difference

    def _is_of_others(self, found: DynamicVolume) -> bool:
        if not self.project:
            return False
        if creators := {place.partition(" ")[0] for place in found.mounted_at}:
            return self.project not in creators
        return not found.name.startswith((f"{self.project}-", f"{self.project}."))

    def write(self, session: Session) -> int:
        """Wait until it is ready."""
        assert self.spec is not None
        found, spec = self._own(session), self.spec
        if self.beside and found is not None:
            host_path = "" if found.plugin_id else found.host_path
            spec = replace(
                spec,
                node_id=found.node_id,
                plugin_id=found.plugin_id,
                parameters=found.parameters,
                host_path=host_path,
            )
        elif self.beside:
            spec = replace(
                spec, node_id=spec.node_id or self._node_of_project(session), is_unfilled=bool(self.upload)
            )
        spec = replace(spec, id=(found or spec).id)
        if found is None or not found.is_unfilled or not self.upload:
            volume_command.put_host_volume(
                session,
                spec,
                self.key.namespace,
                is_new=found is None,
                job_id="" if self.private_groups else self.job_id,
                is_private=bool(self.private_groups),
                needs_known_node=self.needs_known_node,
            )
        if self.upload and (found is None or found.is_unfilled):
            upload(session, spec.id, archive_of(self.upload), namespace=self.key.namespace)
        return 0

    def _node_of_project(self, session: Session) -> str:
        """ "": the servers choose. Raises: Conflict."""
        assert self.spec is not None
        nodes = (each.node_id for each in self._all(session) if each.name in self.beside)
        node_id = next(nodes, "") or self._node_of_job(session)
        if not node_id and self.find_only_node is not None:
            node_id = self.find_only_node(session)
        if not (node_id or self.spec.plugin_id):
            raise Conflict(
                f"the node with the project's folder {self.spec.host_path} is unknown; "
                "name one with `x-encamp: {node: NAME}`"
            )
        return node_id


@dataclass(repr=False)
class StorageVolume(Resource):
    """A CSI volume. It is created, but never changed."""

    spec: CSIVolumeFile

    def compare(self, session: Session) -> Difference:
        """Whether it exists."""
        try:
            session.call(csi.CSI_GET, id=self.key.name, **self.key.at(session))
        except NotFound:
            return Difference(CREATE)
        return Difference()

    def write(self, session: Session) -> int:
        """Wait until it is ready."""
        csi_command.put(session, self.spec, detach=False)
        return 0


@dataclass
class DeclaredJob(Resource):
    """A job."""

    job: Job
    source: JobSource
    #: the keys of a multiregion job in the regions after the first.
    elsewhere: tuple[Key, ...] = ()
    #: the groups for which the file gives no count.
    uncounted: tuple[str, ...] = ()
    #: the jobs that this run prunes, and whose routes it takes over.
    replaces: tuple[str, ...] = ()
    #: when it was compared: the index of the job in the cluster, and the keys for which there was no job.
    modify_index: int = 0
    absent: tuple[Key, ...] = ()
    is_written: bool = False
    #: the evaluation of that write, until it is known to have ended.
    eval_id: str = ""
    #: of a Compose project.
    project: Needs | None = None
    #: those of its artifacts, for a job file.
    folders: Folders | None = None
    #: the user's engine builds its images.
    may_build: bool = False
    shipment: Shipment | None = None

    def _shipment(self, session: Session) -> Shipment:
        from daemon.cli.images.shipment import ImageOptions, Shipment

        self.shipment = self.shipment or Shipment(session, self.job, self.project, ImageOptions())
        return self.shipment

    def build(self, session: Session, cleanup: ExitStack) -> None:
        """Raises: EncampError."""
        if self.may_build and self.project is not None:
            require_not_in_compose(session, self.job, self.project)
            shipment = cleanup.enter_context(self._shipment(session))
            shipment.build()
            # this run may be about to create the namespace
            with suppress(NotFound):
                shipment.publish()

    def pull(self, session: Session, meanwhile: Callable[[], None]) -> None:
        """Pin and get the images of a Compose project, before an update writes anything. Raises: InvalidInput."""
        if self.project is not None:
            require_settings(session, self.job, self.project)
            check_edits(session, self.job, self.project)
            marked = self._shipment(session).pin(meanwhile)
            if self.project.successor is not None and has_new_images(
                self.job, marked, self.project.deployed_job
            ):
                raise Conflict(
                    f'new images would replace the containers of "{self.job.id}", which an earlier version has '
                    "deployed; update it once with `encamp job run`, which keeps their files"
                )
            self.job = marked

    def pin_new(self, session: Session, meanwhile: Callable[[], None]) -> None:
        """For a job that is created, once its namespace and volumes exist. Raises: InvalidInput."""
        if self.project is not None:
            self.job = self._shipment(session).pin(meanwhile)

    @property
    def keys(self) -> tuple[Key, ...]:
        """One for each region."""
        return self.key, *self.elsewhere

    @property
    def uses(self) -> set[Key]:
        """The job's namespace, and its node pool and dependencies in each region."""
        regions = self.job.multiregion.names if self.job.multiregion else ()
        parts = [for_region(self.job, name) for name in regions] or [self.job]
        return self.needs | {key for part in parts for key in used_by(self.key, part)}

    @property
    def needs(self) -> set[Key]:
        """The other jobs that it depends on."""
        return {other for key in self.keys for other in _dependencies(key, self.job)}

    @cached_property
    def digest(self) -> str:
        """Identifies what the file says; "" unless the job runs to its end, and is then garbage-collected."""
        job = self.job
        if job.periodic or job.parameterized_job or job.type not in (JobType.BATCH, JobType.SYSBATCH):
            return ""
        return hashlib.sha256(encode(replace(job, commit="", enclosure=None))).hexdigest()[:10]

    def compare(self, session: Session, job: Job | None = None) -> Difference:
        """The servers also check the job. `job`: what they will make of it, where that is not what they would now."""
        details, actions, self.absent = [], set(), ()
        for key in self.keys:
            wish = {"job": job or self.job, "only_diff": True, "replaces": self.replaces, **key.at(session)}
            if self.job.multiregion is not None:
                # a request without a region goes to that of its job, which is the first
                wish["region"] = self.job.multiregion.names[self.keys.index(key)]
            answer = session.call(jobs.JOB_PLAN, uncounted=self.uncounted, timeout_s=_JOB_S, **wish)
            for warning in answer.warnings:
                session.console.warn(f"{self.key}: {warning}")
            self.modify_index = answer.job_modify_index
            if not answer.job_modify_index:
                self.absent += (key,)
                actions.add(CREATE)
            elif answer.diff is not None:
                actions.add(UPDATE)
                details += render_diff(self._printable(answer.diff), brief=True).splitlines()[1:]
        return Difference(max(actions, default=""), tuple(details))

    def _printable(self, diff: JobDiff) -> JobDiff:
        if self.project is None:
            return diff
        return hidden_in_plan(diff, self.project.deployed_job, self.project.private_names)

    def _create_volumes_of_images(self, session: Session) -> None:
        """Only the pins tell which services need a volume for their backups."""
        if self.project is None or self.project.backup is None:
            return
        for resource in needed(self.job, self.project, self.key.region):
            if isinstance(resource, HostVolume) and resource.compare(session).action == CREATE:
                resource.write(session)

    def look_up(self, session: Session) -> Difference:
        """Instead of `compare`: whether it exists."""
        found = {key: stored(session, key) for key in self.keys}
        self.absent = tuple(key for key, job in found.items() if job is None)
        self.modify_index = getattr(found[self.key], "job_modify_index", 0)
        return Difference(CREATE if self.absent == self.keys else UPDATE)

    def write(self, session: Session) -> int:
        """Raises: Conflict, if somebody has changed the job since it was compared."""
        self._create_volumes_of_images(session)
        is_local = self.job.multiregion is None
        wish = {"enforce_index": is_local, "job_modify_index": self.modify_index, **self.key.at(session)}
        answer = session.call(
            jobs.JOB_REGISTER,
            job=self.job,
            submission=self.source,
            replaces=self.replaces,
            uncounted=self.uncounted,
            timeout_s=_JOB_S,
            **wish,
        )
        self.is_written, self.eval_id = True, answer.eval_id
        for warning in answer.warnings:
            session.console.warn(f"{self.key}: {warning}")
        return answer.job_modify_index


def project_volume(job: Job, name: str) -> DynamicVolume:
    """A new volume of a Compose project."""
    constraints = volume_constraints(job, name)
    return DynamicVolume(
        id=str(uuid.uuid4()),
        name=name,
        node_id="",
        node_pool=job.node_pool,
        plugin_id=MKDIR,
        capabilities=USUAL_CAPABILITIES,
        constraints=(HAS_DOCKER, *constraints),
        # as in Docker; the directory above it is closed
        parameters={"mode": "0755"},
        revision=1,
    )


def _own_volume(job: Job, needs: Needs, name: str) -> DynamicVolume:
    volume = replace(
        project_volume(job, name), backup=needs.backup, node_id=needs.place.node_id or needs.node_id
    )
    if needs.is_current:
        volume = replace(volume, mounted_at=mounted_at(job, name))
    if name == needs.place.volume:
        path = os.path.normpath(needs.place.directory)
        return replace(volume, plugin_id="", host_path=path, parameters={}, constraints=())
    if name not in needs.volumes or name.endswith(SEEDED_SUFFIX):
        # only the agent and the engine need to enter it
        return replace(volume, parameters={})
    source = Path(needs.sources[name])
    if source.is_absolute() and source.is_dir():
        facts = source.stat()
        access = {"uid": str(facts.st_uid), "gid": str(facts.st_gid), "mode": f"{facts.st_mode & 0o7777:04o}"}
        return replace(volume, parameters=access)
    return volume


def _only_node(job: Job, session: Session) -> str:
    try:
        node_ids = {node.id for node in Nodes(session, job).all}
    except PermissionDenied:
        names = {request.source for group in job.task_groups for request in group.volumes.values()}
        node_ids = {
            host.id for task in ask_hosts(session, without_volumes(job, names)).tasks for host in task.hosts
        }
    return node_ids.pop() if len(node_ids) == 1 else ""


def _with_deployed_pins(job: Job, deployed: Job | None) -> Job:
    """A task without a pin keeps the deployed one while the name of its image stays."""

    def pinned(group: TaskGroup, task: Task) -> Task:
        stored = deployed.task(group.name, task.name) if deployed is not None else None
        if task.image_pin is not None or stored is None or stored.pinnable_image != task.pinnable_image:
            return task
        return replace(task, image_pin=stored.image_pin)

    return job.with_tasks(pinned)


def _backs_up_anonymous(job: Job, group: TaskGroup, needs: Needs, *, is_pinned_later: bool) -> bool:
    """A service that has no anonymous volume gets none: it would have to be restored, and would hide the real ones."""
    if not group.keep_anonymous_volumes or not (job.colocate or job.uses_private_network):
        return False
    if job.colocate and anonymous_name(job.id, group.name) in needs.existing:
        # it may have the data of an earlier image, to which a rollback returns
        return True
    if is_pinned_later:
        return any(anonymous_paths(group, task) for task in group.tasks)
    return not leaves_anonymous_volume_unused(group)


def needed(job: Job, needs: Needs, region: str = "", *, is_pinned_later: bool = False) -> Iterator[Resource]:
    """The volumes and variables of a Compose project. `is_pinned_later`: without those that only a pin can call for."""
    job = _with_deployed_pins(job, needs.deployed_job)
    names = dict(needs.volumes)
    if needs.backup is not None:
        groups = (
            group
            for group in job.task_groups
            if _backs_up_anonymous(job, group, needs, is_pinned_later=is_pinned_later)
        )
        names |= {anonymous_name(job.id, group.name): True for group in groups}
    homes = {home.volume: home for home in needs.homes.values()}
    before = needs.deployed_job.task_groups if needs.deployed_job is not None else ()
    has_copies = any(any(writable_copies(task)) for group in before for task in group.tasks)
    # a folder is registered where the other volumes are
    for name in sorted(names, key=lambda name: name == needs.place.volume and not needs.place.node_id):
        home = homes.get(name)
        beside = (*names, *(anonymous_name(job.id, group.name) for group in before if job.colocate))
        private_groups: tuple[str, ...] = ()
        if job.uses_private_network:
            circle = circle_of(job, name)
            beside = tuple(sorted(circle.volumes))
            private_groups = tuple(group.name for group in circle.groups)
        yield HostVolume(
            Key("volume", region, job.namespace, name),
            _own_volume(job, needs, name) if names[name] else None,
            beside=beside,
            private_groups=private_groups,
            job_id=job.id if job.colocate or has_copies else "",
            upload=str(home.path) if home is not None and home.filling is Filling.UPLOAD else "",
            inherits=has_copies,
            project=job.id,
            needs_known_node=needs.place.volume in names and needs.place.volume in beside,
            find_only_node=partial(_only_node, job) if name == needs.place.volume else None,
        )
    for path, items in needs.variables.items():
        yield Secrets(Key("variable", region, job.namespace, path), items)
