"""Derives the copy of a rehearsal from a job. Pure.

Theory: a copy keeps what its programs need to start: images, environment, secrets, aliases, checks and migrations. It
loses whatever would make it known outside, and whatever would repeat it. Its node enforces the isolation, because of
`Job.rehearsal`; the internal segments are a second wall.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import PurePosixPath
from typing import Any

from msgspec.structs import replace

from daemon.model import job_fields
from daemon.model.job import Job, Task, TaskGroup, VolumeMount, VolumeRequest
from daemon.model.networking.route import PORT_PREFIX
from daemon.model.networking.service import Check, Service
from daemon.model.policies import (
    HOUR,
    SECOND,
    Constraint,
    EphemeralDisk,
    ReschedulePolicy,
    RestartPolicy,
    UpdateStrategy,
)
from daemon.model.releases.dependency import Dependency
from daemon.model.releases.rehearsal import CopyOf
from daemon.model.resources import Network, Port, Segment
from daemon.model.storage.config_mounts import MOUNT_KEYS, config_mounts, listed
from daemon.model.storage.volume import source_of
from daemon.server.controllers.launches.periodic import fresh
from daemon.server.controllers.launches.runs import without_keys

#: keys of a container's `config` by which others would find it, or which send something out of it. A proxy that reads
#: labels would give it production's requests.
_OUTWARD_KEYS = (
    *("ports", "labels", "logging", "dns", "dns_servers"),
    *("network_aliases", "ipv4_address", "ipv6_address", "mac_address"),
)
#: with these, a container could change or bypass the rules of its network. An engine may grant them by default.
_NETWORK_CAPABILITIES = ("net_raw", "net_admin")
_LOWEST_PRIORITY = 1
#: a service that is restarted for ever may only be waiting for its database, which must first recover.
_PATIENT_RESTARTS = RestartPolicy(attempts=10, delay_ns=3 * SECOND, interval_ns=24 * HOUR)


def copied_groups(job: Job) -> list[TaskGroup]:
    """The groups that the copy has, with one instance unless each has volumes of its own."""
    groups = []
    for group in job.task_groups:
        has_own_volumes = any(request.per_alloc for request in group.volumes.values())
        if group.count:
            groups.append(group if has_own_volumes else replace(group, count=1))
    return groups


def shared_constraints(constraints: Iterable[Constraint]) -> tuple[Constraint, ...]:
    """Those that allow all instances on one node."""
    return tuple(rule for rule in constraints if not rule.operand.startswith("distinct_"))


def copy_name(copy_id: str, volume_name: str) -> str:
    """The name of a volume's copy. It keeps the suffix, which may say how the volume is used."""
    return f"{copy_id}.{volume_name}"


def derive_copy(
    job: Job,
    copy_of: CopyOf,
    *,
    copy_id: str,
    node_id: str,
    paths: Mapping[str, tuple[str, str]],
    now_ns: int,
) -> Job:
    """The copy, which is stopped until its volumes are filled.

    `paths`: for each host path inside a copied volume, the name and the directory of that volume.
    """
    groups = copied_groups(job)
    names = {group.name for group in groups}
    copies = []
    for group in groups:
        group = _with_copied_volumes(group, copy_id, copy_of.volumes, paths)
        depends_on = tuple(_own_dependencies(job, group, names))
        copies.append(replace(_group(group, copy_id), depends_on=depends_on))
    on_node = Constraint(l_target="${node.unique.id}", r_target=node_id)
    return replace(
        fresh(job, copy_id, now_ns),
        # templates may derive the paths of variables from it
        name=job.name,
        parent_id="",
        rehearsal=copy_of,
        stop=True,
        priority=_LOWEST_PRIORITY,
        task_groups=tuple(copies),
        colocate=True,
        constraints=(*shared_constraints(job.constraints), on_node),
        spreads=(),
        update=None,
        multiregion=None,
        ui=None,
        depends_on=(),
        env_overrides=(),
        **job_fields.PROJECT,
        **job_fields.CHANGE,
    )


def _own_dependencies(job: Job, group: TaskGroup, names: Collection[str]) -> Iterator[Dependency]:
    for dependency in group.depends_on:
        if dependency.job in ("", job.id) and dependency.group in names:
            yield replace(dependency, job="", restart=False)


def _with_copied_volumes(
    group: TaskGroup, copy_id: str, copied: Collection[str], paths: Mapping[str, tuple[str, str]]
) -> TaskGroup:
    requests = {}
    for label, request in group.volumes.items():
        request = replace(request, sticky=False)
        if copy_name(copy_id, source_of(request, 0)) in copied:
            request = replace(request, source=copy_name(copy_id, request.source or request.name))
        requests[label] = request
    tasks = []
    for task in group.tasks:
        moved = [mount for mount in config_mounts(task) if mount.host_path in paths]
        volume_mounts = list(task.volume_mounts)
        for mount in moved:
            volume_name, directory = paths[mount.host_path]
            label = copy_name(copy_id, volume_name)
            requests[label] = VolumeRequest(name=label, source=label)
            subpath = "/".join(PurePosixPath(mount.host_path).relative_to(directory).parts)
            volume_mounts.append(
                VolumeMount(
                    volume=label, destination=mount.target, read_only=mount.is_read_only, subpath=subpath
                )
            )
        config = _without_mounts(task.config, [mount.entry for mount in moved])
        tasks.append(replace(task, config=config, volume_mounts=tuple(volume_mounts)))
    return replace(group, volumes=requests, tasks=tuple(tasks))


def _without_mounts(config: dict[str, Any], entries: list[Any]) -> dict[str, Any]:
    keys = (key for key in MOUNT_KEYS if key in config)
    return config | {key: [entry for entry in listed(config[key]) if entry not in entries] for key in keys}


def _group(group: TaskGroup, copy_id: str) -> TaskGroup:
    # it has as much time to become healthy as in a real deployment
    rules = group.update or UpdateStrategy()
    update = UpdateStrategy(
        min_healthy_time_ns=min(rules.min_healthy_time_ns, SECOND),
        healthy_deadline_ns=rules.healthy_deadline_ns,
        progress_deadline_ns=rules.progress_deadline_ns,
        has_written_deadline=rules.has_written_deadline,
        probation_ns=rules.probation_ns,
    )
    return TaskGroup(
        name=group.name,
        count=group.count,
        tasks=tuple(map(_task, group.tasks)),
        constraints=shared_constraints(group.constraints),
        networks=(_network(group, copy_id),),
        volumes=group.volumes,
        keep_anonymous_volumes=group.keep_anonymous_volumes,
        restart_policy=_restarts(group.restart_policy),
        reschedule_policy=ReschedulePolicy(attempts=0, unlimited=False),
        update=update,
        ephemeral_disk=EphemeralDisk(size_mb=group.ephemeral_disk.size_mb),
        meta=group.meta,
        max_run_duration_ns=group.max_run_duration_ns,
        services=tuple(map(_service, group.services)),
        once=group.once,
        may_complete=group.may_complete,
    )


def _restarts(policy: RestartPolicy) -> RestartPolicy:
    """A task that keeps crashing must fail in the end."""
    if policy.mode != "fail":
        return _PATIENT_RESTARTS
    return replace(policy, interval_ns=_PATIENT_RESTARTS.interval_ns)


def _network(group: TaskGroup, copy_id: str) -> Network:
    """A port keeps its label and its number inside, to which variables and checks refer. The node maps none."""
    network = group.networks[0] if group.networks else Network()
    ports = (*network.reserved_ports, *network.dynamic_ports)
    segments = tuple(
        Segment(name=f"{copy_id}.{segment.name}", aliases=segment.aliases, internal=True)
        for segment in network.segments
    )
    return Network(
        mode="bridge",
        hostname=network.hostname,
        dns=network.dns and replace(network.dns, servers=()),
        dynamic_ports=tuple(
            Port(label=port.label, to=port.to if port.to > 0 else port.value or port.to)
            for port in ports
            if not port.label.startswith(PORT_PREFIX)
        ),
        aliases=network.aliases,
        segments=segments or (Segment(name=copy_id, internal=True),),
    )


def _service(service: Service) -> Service:
    """It remains for its checks. The node does not register it."""
    checks = tuple(_check(check, service) for check in service.checks)
    return Service(name=service.name, port_label=service.port_label, checks=checks)


def _check(check: Check, service: Service) -> Check:
    """The node runs it inside the copy's network, with the host name that the service expects."""
    header = check.header
    if check.type == "http" and service.routes and "host" not in map(str.lower, header):
        header = header | {"Host": (service.routes[0].host,)}
    return replace(check, address_mode="", expose=False, header=header)


def _task(task: Task) -> Task:
    config = without_keys(task.config, _OUTWARD_KEYS)
    if config.get("network_mode") != "none":
        config.pop("network_mode", None)
    config["cap_drop"] = [*listed(config.get("cap_drop", ())), *_NETWORK_CAPABILITIES]
    return replace(
        task,
        config=config,
        constraints=shared_constraints(task.constraints),
        services=tuple(map(_service, task.services)),
        templates=tuple(replace(template, rolling=False) for template in task.templates),
        # the node may still need one to read secrets from Vault
        identities=tuple(replace(identity, env=False, file=False) for identity in task.identities),
        restart_policy=task.restart_policy and _restarts(task.restart_policy),
        scaling_policies=(),
        shutdown_delay_ns=0,
        kill_timeout_ns=min(task.kill_timeout_ns, SECOND),
        pre_stop=None,
        overridden_ids={},
    )
