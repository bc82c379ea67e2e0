"""ClusterFacts: what the conversion of a project must know of the cluster. Pure."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, NamedTuple

from daemon.model.job import Job, Task
from daemon.model.levels import LEVEL
from daemon.model.storage.backup_policy import BackupPolicy


class Registered(NamedTuple):
    """A directory that was registered as a volume. `is_superseded`: a restore has given the volume another one."""

    node_id: str
    path: str
    is_superseded: bool = False
    has_backup: bool = False


class OwnNode(NamedTuple):
    id: str
    name: str


class StoredValues(NamedTuple):
    """The variables for which a project has values in the cluster, and the env files whose values it has."""

    variables: frozenset[str] = frozenset()
    env_files: frozenset[str] = frozenset()
    #: from a release, also a purged one, or from `env set`.
    has_any: bool = False


@dataclass(frozen=True, kw_only=True, repr=False)
class ClusterFacts:
    """The defaults describe an empty cluster. Facts that few projects need are functions, which ask when called."""

    #: the project's stored job. For a token that may only plan, it has nothing but its `meta`.
    job: Job | None = None
    #: the caller can neither read nor plan jobs, so `job` says nothing.
    is_hidden: bool = False
    #: no cluster was asked.
    is_offline: bool = False
    #: as in `Features`.
    feature_level: int = LEVEL
    common_level: int = LEVEL
    has_private_ports: bool = False
    guards_ports: bool = True
    has_public_nodes: bool = False
    #: False: nobody has asked for the volumes, so the next five say nothing.
    knows_volumes: bool = True
    #: the names of the dynamic volumes in the project's namespace. The next four are by these names.
    volumes: frozenset[str] = frozenset()
    registered: Mapping[str, Registered] = field(default_factory=dict)
    mounted_at: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    owners: Mapping[str, str] = field(default_factory=dict)
    backups: Mapping[str, BackupPolicy] = field(default_factory=dict)
    #: takes a folder and the project's `x-encamp`. Returns the id of the node that may mount that very folder, or "".
    find_node: Callable[[str, Mapping[str, Any]], str] = lambda folder, settings: ""
    #: finds the node on which the command runs, if the cluster has others too.
    find_own_node: Callable[[], OwnNode | None] = lambda: None
    #: finds another job of the project's namespace.
    find_job: Callable[[str], Job | None] = lambda name: None
    #: takes the name of a volume for anonymous volumes. True only if its nodes confirm that it has no data.
    is_vacant: Callable[[str], bool] = lambda volume: False
    #: finds the ids of the nodes that run the project.
    running_nodes: Callable[[], frozenset[str]] = frozenset
    #: None: the caller may not know them.
    stored_values: Callable[[], StoredValues | None] = StoredValues
    #: whether the caller may register a folder as a volume.
    may_register: Callable[[], bool] = lambda: True

    @property
    def is_first(self) -> bool:
        """Whether the cluster is known not to have the project yet."""
        return not (self.is_offline or self.is_hidden or (self.job is not None and self.job.is_project))

    def has_values(self) -> bool:
        """Whether the cluster has any value for the project. If the caller may not know, a deployed one has some."""
        stored = self.stored_values()
        return not self.is_first if stored is None else stored.has_any

    @property
    def opens_ports(self) -> bool:
        """Whether a published port without an address may respond to everybody."""
        return not self.guards_ports and (self.has_public_nodes or not self.has_private_ports)

    @property
    def running_job(self) -> Job | None:
        """The stored job, unless it is stopped."""
        return self.job if self.job is not None and not self.job.stop else None

    @cached_property
    def running_tasks(self) -> dict[str, Task]:
        """The tasks of `running_job`, by name."""
        return {task.name: task for task in self.running_job.tasks} if self.running_job else {}

    def other_owner(self, project: str, volume: str) -> str:
        """The project whose volume has this generated name too, as `app-db` with `data` and `app` with `db-data`."""
        if volume not in self.volumes or _has_own_volume(self.job, volume):
            return ""
        owner = self.owners.get(volume)
        if owner == project:
            return ""
        prefixes = {volume[:at] for at, letter in enumerate(volume) if letter == "-"}
        for name in sorted(prefixes - {project}):
            if name == owner or _has_own_volume(self.find_job(name), volume):
                return name
        return ""


#: takes the namespace that the file names, or "", and the name of the project.
LookUp = Callable[[str, str], ClusterFacts]


def offline(namespace: str, name: str) -> ClusterFacts:
    """The `LookUp` of a command that needs no agent."""
    return ClusterFacts(is_offline=True, knows_volumes=False, has_private_ports=True)


def _has_own_volume(job: Job | None, volume: str) -> bool:
    return job is not None and any(
        request.source == volume == f"{job.id}-{label}"
        for group in job.task_groups
        for label, request in group.volumes.items()
    )
