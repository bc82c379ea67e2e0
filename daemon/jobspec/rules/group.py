"""Rules for a group: its tasks together, its network, volumes and disk. Pure."""

import re
from collections import Counter

from daemon.jobspec.rules.connect import check_connect
from daemon.jobspec.rules.constraints import check_constraints
from daemon.jobspec.rules.policies import (
    check_disconnect,
    check_migrate,
    check_order,
    check_release,
    check_reschedule,
    check_restart,
    check_update,
)
from daemon.jobspec.rules.preferences import check_affinities, check_spreads
from daemon.jobspec.rules.problem import Report, step
from daemon.jobspec.rules.services import check_group_services
from daemon.jobspec.rules.task import check_task
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup, VolumeRequest
from daemon.model.resources import Network, Port
lazy from daemon.jobspec.rules.csi import check_request
lazy from daemon.jobspec.rules.postgres import check_postgres
lazy from daemon.jobspec.rules.volumes import VOLUME_NAME
lazy from daemon.model.networking.addresses import parse_ip_without_zone
lazy from daemon.model.storage.volume import ACCESS_MODES, ATTACHMENT_MODES, MOUNT_FLAGS, anonymous_name

#: characters that an environment variable cannot have in its name; tasks get an underscore instead.
ALIAS = re.compile(r"(?=.{1,253}\Z)[\w-]{1,63}(\.[\w-]{1,63})*", re.ASCII)
_NOT_A_NAME = re.compile(r"[^A-Za-z0-9_]")


def check_group(job: Job, group: TaskGroup, report: Report) -> None:
    """Check one group of a job, except its name."""
    report.need(group.count >= 0, "count", "count cannot be negative")
    if job.type in (JobType.SYSTEM, JobType.SYSBATCH) and group.count > 1:
        message = f"a {job.type} job runs once on every node: count must be 1"
        report.error("count", message, "remove count")
    _check_tasks(group, report)
    check_constraints(group.constraints, report, in_task=False)
    check_affinities(group.affinities, report)
    check_spreads(group.spreads, report)
    check_restart(group.restart_policy, report.below("restart"))
    _check_policies(job, group, report)
    report.need(group.shutdown_delay_ns >= 0, "shutdown_delay", "shutdown_delay cannot be negative")
    if group.max_run_duration_ns:
        report.need(group.max_run_duration_ns > 0, "max_run_duration", "max_run_duration cannot be negative")
        batch = job.type in (JobType.BATCH, JobType.SYSBATCH)
        message = "only batch jobs and groups with a schedule have a max_run_duration"
        report.need(batch or group.schedule is not None, "max_run_duration", message)
    disk = group.ephemeral_disk.size_mb
    report.below("ephemeral_disk").need(
        disk >= 10, "size", f"an ephemeral disk must have at least 10 MB, not {disk}"
    )
    _check_networks(group, report)
    check_group_services(group, report)
    check_connect(job, group, report)
    _check_volumes(job, group, report)
    if group.postgres is not None:
        check_postgres(job, group, report)


def _check_volumes(job: Job, group: TaskGroup, report: Report) -> None:
    if group.keep_anonymous_volumes:
        report.need(
            not {".", "/"} & set(job.id) and bool(VOLUME_NAME.fullmatch(anonymous_name(job.id, group.name))),
            "keep_anonymous_volumes",
            "the names of the job and the group do not form a valid volume name",
            "use letters, digits, - and _, and at most 117 characters in total",
        )
        is_parent = job.periodic or job.parameterized_job
        report.need(
            not is_parent,
            "keep_anonymous_volumes",
            "each launch would leave a volume behind",
            "use a volume block",
        )
    for name, volume in group.volumes.items():
        inner = report.below(step("volume", name))
        inner.need(volume.type in ("host", "csi"), "type", 'the type of a volume must be "host" or "csi"')
        inner.need(
            bool(volume.source),
            "source",
            "a volume needs a source: the name of a host volume or a CSI volume",
        )
        if volume.type == "csi":
            check_request(volume, group, inner)
        else:
            _check_host_volume(volume, inner)
        is_system_job = job.type in (JobType.SYSTEM, JobType.SYSBATCH)
        message = (
            f"per_alloc is not allowed in a {job.type} job, because all its allocations have the same index"
        )
        inner.need(not (volume.per_alloc and is_system_job), "per_alloc", message)
        has_canaries = group.update is not None and group.update.canary > 0
        message = (
            "per_alloc cannot be used with canaries: a canary would share the index, and so the "
            "volume, of a running allocation"
        )
        inner.need(not (volume.per_alloc and has_canaries), "per_alloc", message, "update without canaries")


def _check_host_volume(volume: VolumeRequest, report: Report) -> None:
    for key, mode, known in (
        ("access_mode", volume.access_mode, ACCESS_MODES),
        ("attachment_mode", volume.attachment_mode, ATTACHMENT_MODES),
    ):
        report.need(not mode or mode in known, key, f'{key} "{mode}" is not one of {", ".join(known)}')
    for flag in volume.mount_flags:
        message = f'"{flag}" is not a mount flag for host volumes'
        advice = f"flags: {', '.join(MOUNT_FLAGS)}"
        report.below("mount_options").need(flag in MOUNT_FLAGS, "mount_flags", message, advice)


def _check_tasks(group: TaskGroup, report: Report) -> None:
    if not group.tasks:
        is_gateway = any(connect.gateway is not None for _, connect in group.connects)
        report.need(is_gateway, "task", "a group needs at least one task", 'task "name" { driver = ... }')
    elif all(task.lifecycle is not None for task in group.tasks):
        report.error("", "a group needs at least one task without a lifecycle block")
    leaders = [task for task in group.tasks if task.leader]
    for extra in leaders[1:]:
        message = f'only one task can be the leader, and "{leaders[0].name}" is the leader already'
        report.below(step("task", extra.name)).error("leader", message)
    seen: Counter[str] = Counter()
    for task in group.tasks:
        seen[task.name] += 1
        inner = report.below(step("task", task.name, seen[task.name]))
        if seen[task.name] > 1:
            inner.error(
                "", f'the group has two tasks "{task.name}"', "give each task of a group a unique name"
            )
        check_task(task, group, inner)


def _check_policies(job: Job, group: TaskGroup, report: Report) -> None:
    if group.reschedule_policy is not None:
        inner = report.below("reschedule")
        if job.type in (JobType.SYSTEM, JobType.SYSBATCH):
            message = f"a {job.type} job cannot have a reschedule block: its allocations stay on their nodes"
            inner.error("", message, "remove it")
        else:
            check_reschedule(group.reschedule_policy, job.type, inner)
    if group.scaling is not None:
        _check_scaling(group, report.below("scaling"))
        _check_target(job, group, report.below("scaling"))
    if group.migrate is not None:
        check_migrate(group.migrate, job.type, report.below("migrate"))
        check_order(job, group, group.migrate, report.below("migrate"))
    if group.disconnect is not None:
        check_disconnect(group.disconnect, job.type, report.below("disconnect"))
    if group.update is not None:
        inner = report.below("update")
        check_update(group.update, job.type, inner)
        check_order(job, group, group.update, inner)
        check_release(job, group.update, inner)
        is_count_set_by_region = not group.count and job.multiregion is not None
        has_fixed_count = job.type is JobType.SERVICE and not is_count_set_by_region and not group.target
        if has_fixed_count and not job.is_project and group.update.max_parallel > max(group.count, 1):
            message = f"max_parallel ({group.update.max_parallel}) is more than the count of {group.count}"
            inner.warn("max_parallel", message, "all allocations of the group are updated at once")


def _check_scaling(group: TaskGroup, report: Report) -> None:
    limits = group.scaling
    assert limits is not None
    report.need(limits.max > 0, "max", "a scaling block needs a max of at least 1")
    report.need(
        limits.max <= 0 or 0 <= limits.min <= limits.max,
        "min",
        f"min must be between 0 and the max of {limits.max}",
    )
    within = limits.min <= group.count <= limits.max
    message = f"the count of {group.count} is outside the scaling limits, {limits.min} to {limits.max}"
    report.need(within or not 0 <= limits.min <= limits.max, "", message)


def _check_target(job: Job, group: TaskGroup, report: Report) -> None:
    limits, target, inner = group.scaling, group.target, report.below("target")
    assert limits is not None
    if limits.policy:
        advice = (
            "remove it, so that only the target decides"
            if target
            else "for built-in autoscaling, use target { cpu = 70 }"
        )
        report.warn("policy", "a policy has no effect unless you run an external autoscaler", advice)
    if target is None:
        return
    is_service = job.type is JobType.SERVICE and not (group.once or group.may_complete)
    inner.need(is_service, "", "only a service group that keeps running can have a scaling target")
    report.need(limits.min >= 1, "min", "with a target, min must be at least 1", "set min = 1")
    values = {"cpu": target.cpu, "memory": target.memory, "requests": target.requests}
    inner.need(any(values.values()), "", "a target needs cpu, memory or requests", "e.g. cpu = 70")
    for key, value in values.items():
        inner.need(not value or 0.001 <= value <= 1e6, key, f"{key} must be between 0.001 and 1000000")
    if target.requests and not group.routed:
        inner.error(
            "requests", "requests are counted only for routes", "add a route block to a service of the group"
        )
    inner.need(target.down_after_ns >= 15 * NS_PER_S, "down_after", "down_after must be at least 15s")


def _check_networks(group: TaskGroup, report: Report) -> None:
    report.need(len(group.networks) <= 1, "network[1]", "a group can have only one network block")
    labels: set[str] = set()
    numbers: dict[tuple[int, str], Port] = {}
    variables: dict[str, str] = {}
    for at, network in enumerate(group.networks):
        inner = report.below(f"network[{at}]")
        if network.mode not in ("host", "none") and not network.is_own:
            inner.error(
                "mode",
                f'there is no network mode "{network.mode}"',
                'modes: "host", "bridge", "private", "none"',
            )
        _check_names(network, group, inner)
        _check_cni(network, inner.below("cni"))
        for port in (*network.reserved_ports, *network.dynamic_ports):
            place = inner.below(step("port", port.label))
            place.need(port.label not in labels, "", f'the port "{port.label}" is given twice')
            labels.add(port.label)
            variable = "NOMAD_PORT_" + _NOT_A_NAME.sub("_", port.label)
            other = variables.setdefault(variable, port.label)
            message = f'the ports "{other}" and "{port.label}" would both be {variable} for the tasks'
            place.need(other == port.label, "", message)
            _check_port(port, network, numbers, place)


def _check_names(network: Network, group: TaskGroup, report: Report) -> None:
    """Check the network's hostname, aliases, segments and DNS settings."""
    has_own_namespace = network.is_own
    message = 'requires a network namespace: set mode = "bridge"'
    report.need(has_own_namespace or not network.hostname, "hostname", f"hostname {message}")
    report.need(network.is_bridged or not network.aliases, "aliases", 'aliases require mode = "bridge"')
    segment_names = [each.name for each in network.segments]
    report.need(network.is_bridged or not segment_names, "", 'a segment requires mode = "bridge"')
    report.need(
        all(segment_names) and len(set(segment_names)) == len(segment_names),
        "",
        "each segment needs a name of its own",
    )
    if segment_names and all(each.internal for each in network.segments):
        message = "a group whose segments are all internal cannot have ports"
        report.need(not (network.reserved_ports or network.dynamic_ports), "", message, "add another segment")
    for alias in (*network.aliases, *(alias for each in network.segments for alias in each.aliases)):
        advice = "use letters, digits, _ and -, with dots between the parts"
        report.need(ALIAS.fullmatch(alias) is not None, "aliases", f'"{alias}" is not a host name', advice)
    dns = (*network.dns.servers, *network.dns.searches, *network.dns.options) if network.dns else ()
    for value in dns:
        report.need(value.isprintable(), "dns", f"{value!r} has a line break or another control character")
    if network.dns is not None and group.tasks and all(task.driver == "raw_exec" for task in group.tasks):
        report.warn("dns", "dns has no effect: raw_exec tasks use the node's nameservers")
    for task in group.tasks:
        if network.hostname and task.driver == "raw_exec":
            message = f'task "{task.name}" uses the raw_exec driver, which cannot set a hostname'
            report.error("hostname", message, "remove hostname, or use the driver exec")


def _check_cni(network: Network, report: Report) -> None:
    if network.cni is None:
        return
    if not network.mode.startswith("cni/"):
        report.warn("", f'cni has no effect: network mode "{network.mode}" does not use CNI plugins')
    for key, value in network.cni.args.items():
        report.need(bool(key) and not set(key) & set(";=\0"), "args", f'"{key}" is not a valid argument name')
        message = f'the value of "{key}" cannot contain a semicolon or a NUL character'
        report.need(not set(value) & set(";\0"), "args", message)


def _check_port(port: Port, network: Network, numbers: dict[tuple[int, str], Port], report: Report) -> None:
    report.need(bool(port.label) and "\0" not in port.label, "", "a port needs a label")
    report.need(0 <= port.value <= 65535, "static", f"a port must be between 1 and 65535, not {port.value}")
    report.need(
        -1 <= port.to <= 65535,
        "to",
        f"a port must be between 1 and 65535, not {port.to}",
        "-1 uses the same port as on the node",
    )
    if network.mode == "none":
        report.error("", 'the network mode "none" has no ports')
    if port.value:
        # in another network of the node, the same number is a different port
        other = numbers.setdefault((port.value, port.host_network), port)
        if other is not port and not (port.ignore_collision and other.ignore_collision):
            report.error("static", f'port {port.value} is already used by "{other.label}" of the same group')
    host_network = port.host_network
    report.need(
        not port.loopback or host_network in ("", "default"), "loopback", "loopback excludes a host_network"
    )
    is_name_or_target = "${" not in host_network or (
        host_network.startswith(("${attr.", "${meta.", "${node.")) and host_network.endswith("}")
    )
    report.need(
        is_name_or_target,
        "host_network",
        f'"{host_network}" is neither a name nor a target such as ${{meta.net}}',
    )
    if port.address:
        parsed = parse_ip_without_zone(port.address)
        report.need(
            parsed is not None and str(parsed) == port.address,
            "address",
            "address must be an IP address in its shortest form",
        )
        report.need(network.is_own, "address", 'address requires mode = "bridge", or a CNI network')
        has_no_other_address = host_network in ("", "default") and not (port.loopback or port.all_addresses)
        report.need(
            has_no_other_address, "address", "address excludes host_network, loopback and all_addresses"
        )
    if port.all_addresses:
        report.need(
            network.is_own, "all_addresses", 'all_addresses requires mode = "bridge", or a CNI network'
        )
        report.need(not port.loopback, "all_addresses", "all_addresses excludes loopback")
    report.need(not (port.public and port.private), "public", "public excludes private")
    if port.protocol:
        report.need(port.protocol in ("tcp", "udp"), "protocol", 'the protocol must be "tcp" or "udp"')
        report.need(network.is_bridged, "protocol", 'protocol requires mode = "bridge"')
    elif port.ignore_collision and network.mode != "host":
        report.error("ignore_collision", 'ignore_collision needs the network mode "host", or a protocol')
