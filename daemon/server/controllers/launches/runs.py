"""Derives a run from a group of a stored job. Pure.

Theory: a run keeps what its program needs: image, environment, secrets, networks and volumes. It loses whatever would
make it an instance of the service: registrations, names, fixed ports and addresses, and every kind of repetition.
"""

from collections.abc import Collection, Iterable
from typing import Any

from msgspec.structs import replace

from daemon.model import job_fields
from daemon.model.base import NS_PER_S
from daemon.model.defaults import canonicalize
from daemon.model.enums import DeploymentStatus, JobType
from daemon.model.job import Job, Task, TaskGroup, VolumeRequest
from daemon.model.networking.connect import Connect, SidecarProxy, SidecarService
from daemon.model.networking.route import PORT_PREFIX
from daemon.model.networking.service import Service
from daemon.model.policies import EphemeralDisk, ReschedulePolicy, RestartPolicy
from daemon.model.releases.dependency import Dependency
from daemon.model.resources import Network, Port
from daemon.model.runs.one_off import RunSpec
from daemon.model.security.registry_login import CONTAINER_DRIVERS
from daemon.model.storage.volume import SCHEDULED_ANONYMOUS_LEVEL
from daemon.model.template import Template
from daemon.server.controllers.launches.periodic import fresh
from daemon.state.state import State

_DEPENDENCY_WAIT_NS = 1800 * NS_PER_S
_NO_RESTART = RestartPolicy(attempts=0, mode="fail")
_NO_RESCHEDULE = ReschedulePolicy(attempts=0, unlimited=False)
#: keys of a container's `config` with which it would take the service's place in a network of its engine.
_ENGINE_IDENTITY = ("network_aliases", "ipv4_address", "ipv6_address", "mac_address")


def scheduled_run(state: State, job: Job, group_name: str, launch_ns: int, now_ns: int) -> Job:
    """The run of a group that has a schedule. Runs of the same second are the same job."""
    release = _current_release(state, job, group_name)
    group = release.group(group_name)
    assert group is not None
    main = next(task for task in group.tasks if task.lifecycle is None)
    id_ = f"{job.id}/periodic-{group_name}-{launch_ns // NS_PER_S}"
    run = derive_run(release, group, RunSpec(task=main.name, is_scheduled=True), id_, now_ns)
    waiting_group = replace(
        run.task_groups[0],
        depends_on=tuple(_dependencies(release, group)),
        keep_anonymous_volumes=group.keep_anonymous_volumes and _share_anonymous_volumes(state),
    )
    return replace(run, task_groups=(waiting_group,))


def _share_anonymous_volumes(state: State) -> bool:
    """Whether all nodes give a run the anonymous volumes of its parent. An older one would make new ones each time."""
    return all(node.lost or node.feature_level >= SCHEDULED_ANONYMOUS_LEVEL for node in state.nodes())


def _dependencies(release: Job, group: TaskGroup) -> Iterable[Dependency]:
    """A run that is made up after an outage must not start before its database.

    The release's own groups that end, such as its migration, have done so before it became current.
    """
    for dependency in group.depends_on:
        sibling = None if dependency.job else release.group(dependency.group)
        if sibling is None or not (release.ends(sibling) or dependency.condition == "complete"):
            timeout_ns = dependency.timeout_ns or _DEPENDENCY_WAIT_NS
            yield replace(dependency, job=dependency.job or release.id, timeout_ns=timeout_ns, restart=False)


def _current_release(state: State, job: Job, group_name: str) -> Job:
    """While a version is being deployed, or after it has failed, its migration may be missing."""
    deployment = state.latest_deployment(*job.key)
    if deployment is None or deployment.job_version != job.version:
        return job
    if not deployment.active and deployment.status is not DeploymentStatus.FAILED:
        return job
    for version in state.job_versions(*job.key):
        if version.stable and not version.stop and group_name in version.schedules:
            return version
    return job


def derive_run(parent: Job, group: TaskGroup, spec: RunSpec, id_: str, now_ns: int) -> Job:
    """`group`: one of the parent's, with the tasks and volumes that the run gets."""
    run = replace(
        fresh(parent, id_, now_ns),
        type=JobType.BATCH,
        run=replace(
            spec, parent_version=parent.version, is_colocated=parent.colocate, aliases=_aliases(parent)
        ),
        task_groups=(_group(group),),
        colocate=False,
        spreads=(),
        update=None,
        periodic=None,
        parameterized_job=None,
        multiregion=None,
        max_running=0,
        depends_on=(),
        env_overrides=(),
        **job_fields.PROJECT,
        **job_fields.CHANGE,
    )
    return canonicalize(run)


def _aliases(parent: Job) -> dict[str, tuple[str, ...]]:
    aliases: dict[str, tuple[str, ...]] = {}
    if parent.colocate:
        return aliases
    for group in parent.task_groups:
        services = tuple(service.name for service in group.all_services[:1])
        for alias in sorted({alias for network in group.networks for alias in network.aliases}):
            aliases[alias] = aliases.get(alias, ()) + services
    return aliases


def _group(group: TaskGroup) -> TaskGroup:
    return TaskGroup(
        name=group.name,
        tasks=tuple(map(_task, group.tasks)),
        constraints=group.constraints,
        affinities=group.affinities,
        networks=tuple(map(_network, group.networks)),
        volumes={label: _volume(request) for label, request in group.volumes.items()},
        sticky_node=group.sticky_node,
        restart_policy=_NO_RESTART,
        reschedule_policy=_NO_RESCHEDULE,
        ephemeral_disk=EphemeralDisk(size_mb=group.ephemeral_disk.size_mb),
        meta=group.meta,
        max_run_duration_ns=group.max_run_duration_ns,
        services=tuple(_mesh_clients(group.services)),
    )


def _volume(request: VolumeRequest) -> VolumeRequest:
    """The parent's bindings lead to the right volume; a claim would be the run's own."""
    return replace(request, sticky=False)


def _network(network: Network) -> Network:
    """Every port keeps its label, to which the task's variables and its `config` may refer."""
    unfixed = [_unfixed(port, network) for port in network.reserved_ports]
    dynamic = [port for port in network.dynamic_ports if not port.label.startswith(PORT_PREFIX)]
    return replace(
        network,
        aliases=(),
        segments=tuple(replace(segment, aliases=()) for segment in network.segments),
        reserved_ports=(),
        dynamic_ports=(*dynamic, *unfixed),
    )


def _unfixed(port: Port, network: Network) -> Port:
    inside = port.to
    if network.is_own and not inside:
        inside = port.value
    return replace(port, value=0, to=inside, ignore_collision=False, all_addresses=False)


def _mesh_clients(services: Iterable[Service]) -> Iterable[Service]:
    """The services in whose names the run reaches upstreams. Its node does not register them."""
    for service in services:
        if service.connect is not None and service.connect.upstreams:
            sidecar = SidecarService(proxy=SidecarProxy(upstreams=service.connect.upstreams))
            connect = Connect(sidecar_service=sidecar)
            yield Service(
                name=service.name, port_label=service.port_label, provider=service.provider, connect=connect
            )


def _task(task: Task) -> Task:
    return replace(
        task,
        config=_container_config(task) if task.driver in CONTAINER_DRIVERS else task.config,
        templates=tuple(map(_template, task.templates)),
        vault=task.vault and _without_restart(task.vault),
        identities=tuple(map(_without_restart, task.identities)),
        services=(),
        actions=(),
        scaling_policies=(),
        restart_policy=None,
        shutdown_delay_ns=0,
        pre_stop=None,
        dispatch_payload=None,
        csi_plugin_config=None,
        migration_basis=None,
        overridden_ids={},
    )


def _template(template: Template) -> Template:
    """A signal or a script is meant for the service's program, and a restart would end the run."""
    return replace(template, change_mode="noop", change_signal="", change_script=None, rolling=False)


def _without_restart(block: Any) -> Any:
    return replace(block, change_mode="noop", change_signal="")


def _container_config(task: Task) -> dict[str, Any]:
    config = without_keys(task.config, _ENGINE_IDENTITY)
    if task.driver == "docker":
        config["healthchecks"] = {"disable": True}
    return config


def without_keys(config: dict[str, Any], keys: Collection[str]) -> dict[str, Any]:
    return {key: value for key, value in config.items() if key not in keys}
