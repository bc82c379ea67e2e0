"""Builds structs of the model from the fields that the reader found. Pure.

Theory: missing keys get the defaults of the struct. Rules that can be checked on the complete struct are not checked
here but in `daemon.jobspec.validate`. So a server applies the same rules to every job, wherever it comes from.
"""

from __future__ import annotations

from daemon.jobspec.diagnostics import nearest, warning
from daemon.jobspec.schema import policies
from daemon.jobspec.schema.dependencies import dependencies
from daemon.jobspec.schema.multiregion import multiregion
from daemon.jobspec.schema.ports import group_networks, move_task_ports
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.schema.services import services
from daemon.jobspec.schema.templates import actions, artifacts, identities, secrets, templates
from daemon.jobspec.schema.vault import vault
from daemon.model.enums import JobType
from daemon.model.job import (
    CSIPluginConfig,
    DispatchPayload,
    Job,
    JobLink,
    JobUI,
    MountOptions,
    Task,
    TaskGroup,
    VolumeMount,
    VolumeRequest,
)
from daemon.model.resources import DeviceRequest, Resources


def build_job(fields: Fields, reader: Reader) -> Job:
    """Build the job. It is not canonical yet."""
    given = fields.pick("region", "namespace", "name", "priority", "all_at_once", "datacenters", "node_pool")
    given |= fields.pick("max_running", "colocate")
    job_type = _job_type(fields, reader)
    groups = [build_group(each, fields, job_type, reader) for each in fields.blocks.get("group", [])]
    groups += [_lone_task(each, fields, job_type, reader) for each in fields.blocks.get("task", [])]
    job = Job(
        id=fields.values.get("id", fields.label),
        type=job_type,
        constraints=policies.constraints(fields, reader),
        affinities=policies.affinities(fields, reader),
        spreads=policies.spreads(fields),
        update=policies.update(job_type, fields.one("update")),
        periodic=policies.periodic(fields.one("periodic"), reader),
        parameterized_job=policies.parameterized(fields.one("parameterized")),
        meta=reader.text_map(fields, "meta"),
        depends_on=dependencies(fields),
        multiregion=multiregion(fields.one("multiregion"), reader),
        ui=_ui(fields.one("ui")),
        task_groups=tuple(groups),
        **{"name": fields.label or fields.values.get("id", ""), **given},
    )
    return move_task_ports(job, fields, reader)


def _ui(fields: Fields | None) -> JobUI | None:
    if fields is None:
        return None
    links = tuple(JobLink(**each.pick("label", "url")) for each in fields.blocks.get("link", []))
    return JobUI(links=links, **fields.pick("description"))


def _job_type(fields: Fields, reader: Reader) -> JobType:
    given = fields.values.get("type", "service")
    if (*fields.path, "type") in reader.broken:
        return JobType.SERVICE
    try:
        return JobType(given)
    except ValueError:
        place = reader.places[(*fields.path, "type")]
        advice = nearest(given, list(JobType)) or 'types: "service", "batch", "system", "sysbatch"'
        reader.report(f'"{given}" is not a type of job', place, advice)
        return JobType.SERVICE


def _lone_task(task: Fields, job: Fields, job_type: JobType, reader: Reader) -> TaskGroup:
    """Build a group for a task that is directly in the job. The group has the task's name, and count 1."""
    group = Fields(task.path[:-1], task.range, list(task.labels), blocks={"task": [task]})
    reader.places.setdefault(group.path, task.range)
    return build_group(group, job, job_type, reader)


def build_group(fields: Fields, job: Fields, job_type: JobType, reader: Reader) -> TaskGroup:
    """Build a task group."""
    given = fields.pick("count", shutdown_delay_ns="shutdown_delay", max_run_duration_ns="max_run_duration")
    given |= fields.pick("max_running", "once")
    _say_nothing(fields, "max_run_duration", reader)
    restart = fields.one("restart")
    scaling = policies.scaling(fields.one("scaling"), given)
    if scaling is not None:
        given.setdefault("count", scaling.min)
    return TaskGroup(
        scaling=scaling,
        depends_on=dependencies(fields),
        name=fields.label,
        tasks=tuple(
            build_task(each, fields, job, job_type, reader) for each in fields.blocks.get("task", [])
        ),
        constraints=policies.constraints(fields, reader),
        affinities=policies.affinities(fields, reader),
        spreads=policies.spreads(fields),
        networks=group_networks(fields, reader),
        volumes={each.label: _volume(each, reader) for each in fields.blocks.get("volume", [])},
        restart_policy=policies.restart(job_type, restart),
        reschedule_policy=policies.reschedule(job_type, job.one("reschedule"), fields.one("reschedule")),
        update=policies.update(job_type, job.one("update"), fields.one("update")),
        migrate=policies.migrate(job.one("migrate"), fields.one("migrate")),
        disconnect=policies.disconnect(fields, reader),
        ephemeral_disk=policies.ephemeral_disk(fields.one("ephemeral_disk")),
        services=services(fields, reader),
        meta=reader.text_map(fields, "meta"),
        **given,
    )


def _volume(fields: Fields, reader: Reader) -> VolumeRequest:
    keys = ("type", "source", "read_only", "per_alloc", "sticky", "access_mode", "attachment_mode")
    options = fields.one("mount_options")
    given = options.pick("mount_flags", "fs_type") if options else {}
    if options and fields.values.get("type") != "csi" and given.pop("fs_type", ""):
        place = reader.places[(*options.path, "fs_type")]
        reader.found.append(warning('"fs_type" has no effect: a host volume is already formatted', place))
    return VolumeRequest(
        name=fields.label,
        mount_options=MountOptions(**given) if options else None,
        **fields.pick(*keys),
    )


def build_task(fields: Fields, group: Fields, job: Fields, job_type: JobType, reader: Reader) -> Task:
    """Build a task."""
    given = fields.pick(
        "driver",
        "user",
        "leader",
        "kill_signal",
        "port_labels",
        kill_timeout_ns="kill_timeout",
        shutdown_delay_ns="shutdown_delay",
    )
    restart = fields.one("restart")
    config = fields.free.get("config")
    payload = fields.one("dispatch_payload")
    resources = fields.one("resources")
    return Task(
        name=fields.label,
        config=config.plain() if config else {},
        env=reader.text_map(fields, "env"),
        meta=reader.text_map(fields, "meta"),
        resources=_resources(resources, reader),
        constraints=policies.constraints(fields, reader),
        affinities=policies.affinities(fields, reader),
        volume_mounts=tuple(_mount(each) for each in fields.blocks.get("volume_mount", [])),
        restart_policy=policies.restart(job_type, group.one("restart"), restart) if restart else None,
        log_config=policies.log_rotation(fields.one("logs")),
        lifecycle=policies.lifecycle(fields.one("lifecycle")),
        dispatch_payload=DispatchPayload(file=payload.values.get("file", "")) if payload else None,
        services=services(fields, reader),
        artifacts=artifacts(fields, reader),
        templates=templates(fields),
        secrets=secrets(fields, group, job),
        scaling_policies=tuple(map(policies.task_scaling, fields.blocks.get("scaling", []))),
        actions=actions(fields),
        identities=identities(fields),
        vault=vault(fields, group, job),
        csi_plugin_config=_csi_plugin(fields.one("csi_plugin")),
        **{"driver": "", **given},
    )


def _resources(fields: Fields | None, reader: Reader) -> Resources:
    if fields is None:
        return Resources()
    given = fields.pick("cpu", "cores", memory_mb="memory", memory_max_mb="memory_max")
    _say_nothing(fields, "cores", reader)
    if given.get("cores", 0) > 0:
        # the node decides how many MHz the cores count for.
        given.setdefault("cpu", 0)
    devices = tuple(_device(each, reader) for each in fields.blocks.get("device", []))
    return Resources(**given, devices=devices)


def _say_nothing(fields: Fields, key: str, reader: Reader) -> None:
    """Warn about a 0 that means "none" here, because in other places a 0 is refused."""
    if fields.values.get(key) == 0 and not reader.api:
        place = reader.places[(*fields.path, key)]
        reader.found.append(
            warning(f'"{key}" of 0 is the same as not setting it', place, suggestion="leave it out")
        )


def _device(fields: Fields, reader: Reader) -> DeviceRequest:
    return DeviceRequest(
        name=fields.label,
        constraints=policies.constraints(fields, reader),
        affinities=policies.affinities(fields, reader),
        **fields.pick("count"),
    )


def _csi_plugin(fields: Fields | None) -> CSIPluginConfig | None:
    if fields is None:
        return None
    given = fields.pick(
        "id", "type", "mount_dir", "stage_publish_base_dir", health_timeout_ns="health_timeout"
    )
    # Nomad's clients send "" and 0 for what the file does not set
    return CSIPluginConfig(**{key: value for key, value in given.items() if value})


def _mount(fields: Fields) -> VolumeMount:
    given = fields.pick("volume", "destination", "read_only", "propagation_mode", "populate")
    return VolumeMount(**{"volume": "", "destination": "", **given})
