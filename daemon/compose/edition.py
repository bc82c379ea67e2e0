"""Chooses the edition of the rules by which a project is converted. Pure.

Theory: edition 2 does what Compose does, but could cut off a project that relies on edition 1, for example on its open
ports. So a job records its edition and keeps it, until its file names another. Edition 1 needs only feature level 3.
Edition 3 changes how updates are released, and encrypts values; it mounts and names all data as edition 2 does.
"""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, NamedTuple

from daemon.compose import forms
from daemon.compose.layout import Layout, layout_of
from daemon.compose.project import Project
from daemon.jobspec.diagnostics import Diagnostic, warning
from daemon.model.editions import RELEASES_EDITION, RELEASES_SINCE, edition_of
from daemon.model.job import COMPOSE_META, Job
from daemon.model.seeds import SEEDS_SINCE

NEWEST = RELEASES_EDITION
#: the edition that does what Compose does, and that a project of edition 1 is advised to take.
USUAL = 2
#: edition -> the feature level that it needs.
SINCE = {USUAL: 4, RELEASES_EDITION: RELEASES_SINCE}
#: the key in the job's `meta`; a job without it has edition 1.
META = COMPOSE_META
_DIFFERENCES = (
    "anonymous volumes and those of images are emptied at every restart; host paths do not keep it on its node; "
    "networks isolate nothing and external ones are not joined; ports are open for both TCP and UDP; Traefik merges "
    "services of the same name; the exit code 0 counts as a failure; `latest` is pulled at every start; `cpus` is a "
    "reservation; and more, see `encamp help compose`"
)


class Registered(NamedTuple):
    """A directory that was registered as a volume. `is_superseded`: a restore has given the volume another one."""

    node_id: str
    path: str
    is_superseded: bool = False
    has_backup: bool = False


#: takes a folder and the project's `x-encamp`. Returns the id of the node that may mount that very folder, or "".
FindNode = Callable[[str, Mapping[str, Any]], str]


def _no_node(folder: str, settings: Mapping[str, Any]) -> str:
    return ""


def _no_job(name: str) -> Job | None:
    return None


def _never_vacant(volume: str) -> bool:
    return False


class OwnNode(NamedTuple):
    id: str
    name: str


def _no_own_node() -> OwnNode | None:
    return None


def _always() -> bool:
    return True


def _no_nodes() -> frozenset[str]:
    return frozenset()


class Deployed(NamedTuple):
    """What a cluster has of a project."""

    job: Job | None
    feature_level: int
    #: the caller may not read jobs, so `job` says nothing.
    is_hidden: bool = False
    #: the names of the dynamic volumes in its namespace.
    volumes: frozenset[str] = frozenset()
    #: as in `Features`.
    has_private_ports: bool = False
    has_private_network: bool = False
    common_level: int = 0
    #: by the name of the volume.
    registered: Mapping[str, Registered] = MappingProxyType({})
    mounted_at: Mapping[str, tuple[str, ...]] = MappingProxyType({})
    find_node: FindNode = _no_node
    #: takes the name of a volume for anonymous volumes. True only if its nodes confirm that it has no data.
    is_vacant: Callable[[str], bool] = _never_vacant
    #: finds the ids of the nodes that run the project.
    running_nodes: Callable[[], frozenset[str]] = _no_nodes
    #: whether the caller may register a folder as a volume.
    may_register: Callable[[], bool] = _always
    #: finds the node on which the command runs, if the cluster has others too.
    find_own_node: Callable[[], OwnNode | None] = _no_own_node


#: takes the namespace that the file names, or "", and the name of the project.
LookUp = Callable[[str, str], Deployed]


class Edition(NamedTuple):
    """`is_first`: the cluster does not run the project yet, or only across the border between editions 1 and 2."""

    number: int = USUAL
    is_first: bool = False
    #: as in `Deployed`.
    volumes: frozenset[str] = frozenset()
    job: Job | None = None
    feature_level: int = 0
    has_private_ports: bool = True
    #: the job may use what feature level 5 has brought.
    is_current: bool = True
    #: all agents know the keys of the `update` block that feature level 6 has brought.
    has_probation: bool = True
    registered: Mapping[str, Registered] = MappingProxyType({})
    mounted_at: Mapping[str, tuple[str, ...]] = MappingProxyType({})
    find_node: FindNode = _no_node
    is_vacant: Callable[[str], bool] = _never_vacant
    running_nodes: Callable[[], frozenset[str]] = _no_nodes
    may_register: Callable[[], bool] = _always
    find_own_node: Callable[[], OwnNode | None] = _no_own_node
    #: finds another job of the project's namespace.
    find_job: Callable[[str], Job | None] = _no_job
    #: the file takes the project out of an edition that the servers guard, or may do so if its job is hidden.
    is_lowered: bool = False

    def other_owner(self, project: str, volume: str) -> str:
        """The project whose volume has this generated name too, as `app-db` with `data` and `app` with `db-data`."""
        if volume not in self.volumes or _has_own_volume(self.job, volume):
            return ""
        creators = {place.partition(" ")[0] for place in self.mounted_at.get(volume, ())}
        if project in creators:
            return ""
        prefixes = {volume[:at] for at, letter in enumerate(volume) if letter == "-"}
        for name in sorted(prefixes - {project}):
            if name in creators or _has_own_volume(self.find_job(name), volume):
                return name
        return ""


def _has_own_volume(job: Job | None, volume: str) -> bool:
    return job is not None and any(
        request.source == volume == f"{job.id}-{label}"
        for group in job.task_groups
        for label, request in group.volumes.items()
    )


def choose(project: Project, look_up: LookUp | None, found: list[Diagnostic], default: int) -> Edition:
    """`default`: for a new project. Without a cluster, the project counts as new. Raises: DiagnosticError."""
    settings = project.section("x-encamp")
    plain = project.whole.plain().get("x-encamp", {})
    named = plain.get("edition")
    if named not in (None, 1, *SINCE):
        forms.refuse(settings["edition"], f"there is no edition {named}", f"use 1, {USUAL} or {NEWEST}")
    chosen, advice = (
        Edition(named or default),
        f"to opt in, set `x-encamp: {{edition: {USUAL}}}` at the top level",
    )
    if look_up is not None:
        deployed = look_up(plain.get("namespace", ""), project.name)
        job, level, is_hidden = deployed.job, deployed.feature_level, deployed.is_hidden
        if is_hidden and not named and level >= SINCE[USUAL]:
            forms.refuse(
                project.whole,
                "the project's edition is unknown, because this token may not read jobs",
                "grant read-job, or set `x-encamp: {edition: N}`: 1 if encamp 0.3 has deployed it, "
                "3 if `encamp deploy` has, else 2",
            )
        running = 0 if job is None else edition_of(job)
        number = named or running or _for_new_project(project, deployed, default, found)
        _require_support(project, deployed, number, running)
        if not named:
            _refuse_unasked_ports(project, deployed, number)
        if not named and running == USUAL < default:
            found.append(_older_than_asked(project, default))
        is_first = not running or (number == 1) != (running == 1)
        chosen = Edition(
            number,
            is_first=is_first and not is_hidden,
            volumes=deployed.volumes,
            job=job,
            feature_level=level,
            has_private_ports=deployed.has_private_ports,
            # a constraint keeps the newest edition off older nodes
            is_current=deployed.common_level >= SEEDS_SINCE or number >= RELEASES_EDITION,
            has_probation=deployed.common_level >= RELEASES_SINCE or number >= RELEASES_EDITION,
            registered=deployed.registered,
            mounted_at=deployed.mounted_at,
            find_node=deployed.find_node,
            is_vacant=deployed.is_vacant,
            find_own_node=deployed.find_own_node,
            may_register=deployed.may_register,
            running_nodes=deployed.running_nodes,
            find_job=lambda name: look_up(plain.get("namespace", ""), name).job,
            is_lowered=number < RELEASES_EDITION
            and (is_hidden or running >= RELEASES_EDITION)
            and bool(named),
        )
        advice = advice if level >= SINCE[USUAL] else f"upgrade all agents; then, {advice}"
    if chosen.number == 1:
        message = f'the project "{project.name}" has edition 1, which differs from Compose: {_DIFFERENCES}'
        place = project.whole.keys.get("services", project.whole.range)
        found.append(warning(message, place, suggestion=f"{advice}; that replaces all its containers"))
    return chosen


def _refuse_unasked_ports(project: Project, deployed: Deployed, number: int) -> None:
    """Whoever adds `spread` in a cluster with the private network expects that one. Raises: DiagnosticError."""
    is_spread_already = deployed.job is not None and not deployed.job.colocate
    if (
        deployed.has_private_network
        and layout_of(project, number) is Layout.NODE_PORTS
        and not is_spread_already
    ):
        forms.refuse(
            project.section("x-encamp")["spread"],
            f"in edition {number}, spread would publish the ports of all services, and not use the private network",
            f"add `edition: {RELEASES_EDITION}` beside it, or `edition: {number}` to publish them",
        )


def _older_than_asked(project: Project, default: int) -> Diagnostic:
    message = (
        f'the project "{project.name}" keeps edition {USUAL}: old containers stop first, a failed release is not '
        "rolled back, and the values from .env are not encrypted"
    )
    advice = f"set `x-encamp: {{edition: {default}}}` at the top level; that replaces its containers once"
    return warning(message, None, suggestion=advice)


def _for_new_project(project: Project, deployed: Deployed, default: int, found: list[Diagnostic]) -> int:
    """The default, or the newest edition below it that the cluster supports."""
    if deployed.has_private_network and layout_of(project, RELEASES_EDITION) is Layout.PRIVATE:
        # an older one would publish the ports that the network was turned on to hide
        default = max(default, RELEASES_EDITION)
    if deployed.feature_level < SINCE[USUAL]:
        return 1
    if default < RELEASES_EDITION or deployed.common_level >= RELEASES_SINCE:
        return default
    message = (
        f'the project "{project.name}" gets edition {USUAL}, because not all agents support edition {default}'
    )
    advice = f"upgrade all agents; then set `x-encamp: {{edition: {default}}}` at the top level"
    found.append(warning(message, None, suggestion=advice))
    return USUAL


def _require_support(project: Project, deployed: Deployed, number: int, running: int) -> None:
    """Raises: DiagnosticError, if this command or the cluster is too old for the edition."""
    if number > NEWEST:
        message = f'the project "{project.name}" has edition {number}, which this command does not know'
        forms.refuse(project.whole, message, "upgrade the command `encamp`")
    if running < RELEASES_EDITION <= number and deployed.common_level < RELEASES_SINCE:
        forms.refuse(
            project.section("x-encamp")["edition"],
            f"edition {number} needs the feature level {RELEASES_SINCE}, which not all servers and nodes have",
            f"finish the upgrade (`encamp cluster status` shows the versions), or use edition {USUAL}",
        )
