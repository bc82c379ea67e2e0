"""Writes the job file of a project: a group with one docker task for each service."""

import os
from pathlib import Path
from uuid import UUID

from daemon.compose import deploy, differences, forms, spreading, traefik
from daemon.compose.build import builds_of, image_of
from daemon.compose.container import write_private_values, write_task
from daemon.compose.facts import ClusterFacts
from daemon.compose.folders import Homes, folder_name, relative_mounts, seeded_name, volume_name
from daemon.compose.in_place import choose_place
from daemon.compose.keys import REFUSED
from daemon.compose.lifetime import CONDITIONS, is_once, may_end, write_restart
from daemon.compose.network import Network
from daemon.compose.plan import ProjectPlan
from daemon.compose.project import Project
from daemon.compose.registration import write_services
from daemon.compose.schedule import check_schedule, is_scheduled, write_schedule
from daemon.compose.service import Service
from daemon.compose.storage import Storage
from daemon.compose.value_origins import origins_in
from daemon.jobspec.diagnostics import Diagnostic, error, nearest
from daemon.jobspec.rules.volumes import check_volume
from daemon.jobspec.validate import errors
from daemon.jobspec.writer import Writer
from daemon.model.job import COMPOSE_META, Job
from daemon.model.levels import ATTRIBUTE
from daemon.model.releases.enclosure import Enclosure
from daemon.model.releases.encrypted_env import value_problems
from daemon.model.releases.projects import CONVERTED, ENCRYPTED
from daemon.model.storage.backup_policy import BackupPolicy, stored_cron
from daemon.model.storage.volume import MKDIR, SCHEDULED_ANONYMOUS_LEVEL, USUAL_CAPABILITIES, DynamicVolume
from plugins.image_names import named_registry
from plugins.images import UPLOAD_SCHEME

_NODE_NAME = "${node.unique.name}"


def convert(
    project: Project, cluster: ClusterFacts, arguments: tuple[str, ...], found: list[Diagnostic]
) -> tuple[Writer, ProjectPlan]:
    """The job file, and what it needs. Raises: DiagnosticError."""
    services = [Service(project, name, found, cluster) for name in project.section("services")]
    given, place = project.settings, project.whole.keys.get("x-encamp")
    settings = {
        key: value for key, value in given.items() if key in ("namespace", "node_pool", "datacenters")
    }
    out = Writer(project.whole.range)
    plan = _empty_plan(project, services, cluster, arguments)
    found += differences.of_project(project)
    if cluster.is_first:
        differences.on_arrival(services)
    for service in services:
        _check(service)
        check_schedule(service, services)
        differences.check_service(service)
        if service.group != service.name:
            _check_guest(service, services)
        if project.is_spread:
            spreading.warn_of_docker_provider(service, services)
    owners = [each for each in services if each.group == each.name]
    networks = [Network(each) for each in owners]
    Network.share_numbers(networks)
    out.line(f"{CONVERTED}{Path(project.whole.range.source.name).name!a}.")
    with out.block("job", project.name):
        out.set(place, **settings)
        if project.is_spread:
            out.comment("Replicas prefer different nodes.")
            with out.block("spread", place=place):
                out.line('attribute = "${node.unique.id}"')
        else:
            out.comment("On one node, the groups reach each other by their aliases, at any port.")
            out.set(colocate=True)
        if node := given.get("node"):
            deploy.constraint(out, place, "node.unique.name", node)
        elif not project.is_spread:
            _prefer_own_node(out, plan)
        out.mapping("meta", {COMPOSE_META: ENCRYPTED})
        _keep_level_constraint(out, cluster.job)
        with out.block("update"):
            out.set(min_healthy_time="2s")
        for service, network in zip(owners, networks, strict=True):
            with out.block("group", service.name, service.place):
                _group(out, service, services, plan, network)
    found += [error(problem, None) for problem in value_problems(Enclosure(tasks=tuple(plan.encrypted)))]
    return out, plan


def _keep_level_constraint(out: Writer, stored: Job | None) -> None:
    """Without the one that its job has, an unchanged file would make a new version."""
    if stored is None:
        return
    for constraint in stored.constraints:
        if constraint.l_target == f"${{attr.{ATTRIBUTE}}}":
            deploy.constraint(out, None, f"attr.{ATTRIBUTE}", constraint.r_target, constraint.operand)


def _prefer_own_node(out: Writer, plan: ProjectPlan) -> None:
    """Later versions keep the preference, so that the job does not differ with the machine that submits it."""
    if (stored := plan.cluster.job) is not None:
        names = [affinity.r_target for affinity in stored.affinities if affinity.l_target == _NODE_NAME]
    else:
        names = [plan.own_node.name] if plan.own_node is not None else []
    for name in names:
        out.comment("The project was first run on this node.")
        with out.block("affinity"):
            out.line(f'attribute = "{_NODE_NAME}"')
            out.set(value=name, weight=100)


def _empty_plan(
    project: Project, services: list[Service], cluster: ClusterFacts, arguments: tuple[str, ...]
) -> ProjectPlan:
    """What is known before the services are converted."""
    place = choose_place(project, services, cluster)
    is_in_place = bool(place.directory or place.volume)
    is_bypassing = is_in_place and place.volume not in cluster.volumes
    is_free = cluster.job is None and not (project.is_spread or project.settings.get("node"))
    is_folder_elsewhere = place.directory and not os.path.isdir(place.directory)
    return ProjectPlan(
        cluster=cluster,
        arguments=arguments,
        discards=project.options.discards,
        files=tuple(map(os.path.abspath, project.paths)),
        read_files=project.files.read,
        value_origins=origins_in(project),
        is_named_by_folder=project.is_named_by_folder,
        environment=project.target,
        environments=project.environments,
        place=place,
        backup=_backup(project, cluster),
        refuses_backups=project.settings.get("backup") is False,
        homes={} if is_in_place else Homes(project, services, cluster).by_path,
        bypassed=sorted(_names_of_paths(project, services) & cluster.volumes) if is_bypassing else [],
        builds=builds_of(services),
        own_node=cluster.find_own_node() if is_free and not is_folder_elsewhere else None,
    )


def _names_of_paths(project: Project, services: list[Service]) -> set[str]:
    """The names of all volumes in which the project's relative paths could be."""
    paths = {mount.path for mount in relative_mounts(services)}
    return {
        folder_name(project),
        *(name(project, path) for path in paths for name in (volume_name, seeded_name)),
    }


def _had_stop(project: Project, cluster: ClusterFacts) -> bool:
    """Whether a backup of the project's volumes may stop its tasks so far."""
    return any(
        policy.may_stop and project.name in (policy.project, cluster.owners.get(name))
        for name, policy in cluster.backups.items()
    )


def _backup(project: Project, cluster: ClusterFacts) -> BackupPolicy | None:
    if (value := project.section("x-encamp").get("backup")) is None or value.data is False:
        return None
    given = {key: each for key, each in value.plain().items() if not key.startswith("x-")}
    given.pop("exclude", None)
    given["max_freeze_ns"] = given.pop("max_freeze", None)
    given["cron"] = stored_cron(given.get("cron"))
    if cluster.feature_level >= BackupPolicy.newer["project"]:
        given["project"] = project.name
        given["stops_if_unfrozen"] = "stop_tasks" not in given and _had_stop(project, cluster)
    else:
        given["stop_tasks"] = True  # these servers know no freeze
    policy = BackupPolicy(**given)
    sample = DynamicVolume(
        id=str(UUID(int=0)),
        name="a",
        node_id="",
        plugin_id=MKDIR,
        capabilities=USUAL_CAPABILITIES,
        backup=policy,
    )
    if problems := errors(check_volume(sample)):
        forms.refuse(value, "; ".join(map(str, problems)))
    return policy


def _overlap_obstacle(network: Network, *, once: bool) -> str:
    """Why an old and a new container cannot run at the same time; "": they can."""
    if once:
        return "the service runs only once"
    if network.mode == "host" or network.has_static_ports:
        return "two containers would need the same port of the node"
    return ""


def _ends(service: Service, services: list[Service]) -> bool:
    return is_once(service, services) or is_scheduled(service)


def _write_lifetime(out: Writer, service: Service, services: list[Service]) -> None:
    """How many allocations the group has, when they start, and whether they end."""
    if is_scheduled(service):
        write_schedule(out, service)
        return
    out.set(service.at("deploy.replicas"), count=service.replicas if service.replicas != 1 else None)
    if is_once(service, services):
        out.comment("It runs to completion, and again when it changes.")
        out.set(once=True)
    elif may_end(service):
        out.set(service.at("restart"), may_complete=True)


def _write_postgres(out: Writer, service: Service) -> None:
    where = "x-encamp.postgres"
    with out.block("postgres", place=service.at(where)):
        out.set(service.at(f"{where}.standby"), standby=service.get(f"{where}.standby", 0))
        out.set(service.at(f"{where}.strict"), strict=service.get(f"{where}.strict"))


def _group(
    out: Writer, service: Service, services: list[Service], plan: ProjectPlan, network: Network
) -> None:
    """The group of a service, and of its guests: the services that use its network."""
    members = [service, *(each for each in services if each.group == service.name != each.name)]
    count, once, scheduled = service.replicas, _ends(service, services), is_scheduled(service)
    _write_lifetime(out, service, services)
    if service.get("x-encamp.postgres") is not None:
        _write_postgres(out, service)
    for each in members[1:]:
        if each.get("x-encamp.postgres") is not None:
            each.error("network_mode", "a database with a standby needs a network of its own")
    for each in members:
        _dependencies(
            out, each, {other.name: other.group for other in services}, is_restarted=not (once or scheduled)
        )
        deploy.placement(out, each)
        if each.get("x-encamp.route") and (once or network.mode != "bridge"):
            each.error(
                "x-encamp.route", "a route needs a service that keeps running, in the network_mode bridge"
            )
    routes = [traefik.routing(each, network) for each in members]
    links = (link.partition(":") for each in services for link in each.get("links", []))
    network.write(out, [alias for name, _, alias in links if name == service.name])
    storages = [Storage(each, plan) for each in members]
    for storage in storages:
        storage.read()
    if service.project.is_spread:
        spreading.check_host_paths(members, storages)
    if not all(each.get("x-encamp.stateless") for each in members):
        out.comment("Data in an image's VOLUME, a host path or a local image keeps the group on its node.")
        local_images = {image_of(member) for member in members if _has_local_image(member)}
        if service.project.is_spread:
            local_images.clear()
        writes_host_paths = any(storage.writes_host_paths for storage in storages)
        if local_images and not writes_host_paths:
            plan.bound_by_image[service.name] = local_images
        may_keep = not scheduled or service.cluster.feature_level >= SCHEDULED_ANONYMOUS_LEVEL
        out.set(
            keep_anonymous_volumes=may_keep or None,
            sticky_node=bool(local_images) or writes_host_paths or None,
        )
    for label, source in {
        label: source for each in storages for label, source in each.volumes.items()
    }.items():
        with out.block("volume", label, service.at("volumes")):
            out.set(type="host", source=source)
    if not scheduled:
        write_restart(out, service, once=once)
        deploy.update(out, members, count, once=once, obstacle=_overlap_obstacle(network, once=once))
    for each, storage, route in zip(members, storages, routes, strict=True):
        with out.block("task", each.name, each.place):
            out.set(driver="docker")
            write_task(out, each, storage, network.mode, route.labels)
            if each is not service:
                condition = (each.get("depends_on", {}).get(service.name) or {}).get("condition")
                with out.block("lifecycle", place=each.at("depends_on")):
                    out.set(hook="poststart", sidecar=not may_end(each))
                    out.set(wait_for_checks=condition == "service_healthy" or None)
                write_restart(out, each, once=False)
            if not once:
                write_services(out, each, route)
            write_private_values(out, each, plan)


def _has_local_image(service: Service) -> bool:
    """Whether its image may be only in the engine that has built it."""
    image = image_of(service)
    if service.get("build") is None or named_registry(image) or image.startswith(UPLOAD_SCHEME):
        return False
    deployed = service.cluster.job and service.cluster.job.task(service.group, service.name)
    pin = deployed.image_pin if deployed else None
    return not (pin and pin.upload)


def _check_guest(service: Service, services: list[Service]) -> None:
    """A service with `network_mode: service:NAME`."""
    owners = {each.name: each for each in services if each.group == each.name}
    owner, where = owners.get(service.group), "network_mode"
    if owner is None:
        message = f'there is no service "{service.group}" with a network of its own'
        service.error(where, message, nearest(service.group, owners))
    elif any(each.replicas != 1 or is_once(each, services) for each in (service, owner)):
        message = "services that share a network have one replica, and cannot run once"
        service.error(where, message, "give this service a network of its own")
    for key in ("ports", "networks", "hostname", "dns", "dns_search", "dns_opt", "deploy.update_config"):
        if service.get(key):
            service.error(key, f"{key} belongs to the owner of the network", f'move it to "{service.group}"')


def _check(service: Service) -> None:
    for key in service.value.data:
        if key in REFUSED:
            service.error(key, f"{key} is not supported", REFUSED[key])
    if service.get("deploy.mode", "replicated") != "replicated":
        service.error(
            "deploy.mode",
            "only the mode replicated is supported",
            'convert the file, and move the group into a job of the type "system"',
        )
    if not image_of(service):
        service.error("build", f'the service "{service.name}" has no image', "add `image:` or `build:`")


def _dependencies(out: Writer, service: Service, known: dict[str, str], *, is_restarted: bool) -> None:
    """`known`: the group of each service. `is_restarted`: a start that comes too early is no failure for good."""
    linked = {each.partition(":")[0]: {"restart": True} for each in service.get("links", [])}
    for name, wanted in (linked | service.get("depends_on", {})).items():
        where, condition = f"depends_on.{name}", (wanted or {}).get("condition", "service_started")
        if condition not in CONDITIONS:
            service.error(where, f'there is no condition "{condition}"', nearest(condition, CONDITIONS))
        elif known.get(name) == service.group and service.group != service.name:
            if name != service.group:
                service.warn(
                    where,
                    f'the services in the network of "{service.group}" start at the same time',
                    "remove it",
                )
        elif name in known:
            if not (wanted or {}).get("required", True):
                service.warn(
                    where,
                    f'despite required: false, the service does not start while "{name}" fails',
                    "remove the dependency, or `required`",
                )
            with out.block("depends_on", place=service.at(where)):
                out.set(group=known[name], condition=CONDITIONS[condition])
                out.set(restart=(wanted or {}).get("restart") or None)
                out.set(skip_min_healthy_time=(is_restarted and condition == "service_healthy") or None)
        elif (wanted or {}).get("required", True):
            service.error(
                where, f'there is no service "{name}", or its profile is not enabled', nearest(name, known)
            )
        elif name not in service.project.disabled:
            message = f'Compose refuses a dependency on "{name}", because there is no such service'
            service.warn(where, message, nearest(name, known) or "remove it")
