"""Writes the job file of a project: a group with one docker task for each service."""

from __future__ import annotations

import math
import re
import zlib
from pathlib import Path
from typing import Any
from uuid import UUID

from daemon.compose import deploy, differences, forms, traefik
from daemon.compose.build import builds_of, image_of, registry_of
from daemon.compose.edition import META, SINCE, Edition
from daemon.compose.folders import Homes, folder_name, relative_mounts, seeded_name, volume_name
from daemon.compose.in_place import choose_place
from daemon.compose.keys import REFUSED
from daemon.compose.leaks import check_build
from daemon.compose.network import Network
from daemon.compose.project import Options, Project
from daemon.compose.service import Service
from daemon.compose.storage import Needs, Storage
from daemon.compose.variables import Private
from daemon.compose.writer import Writer
from daemon.jobspec.diagnostics import Diagnostic, error, nearest
from daemon.jobspec.rules.volumes import check_volume
from daemon.jobspec.validate import errors
from daemon.model.base import NS_PER_S
from daemon.model.editions import RELEASES_EDITION
from daemon.model.enclosure import Enclosure, TaskValues
from daemon.model.encrypted_env import value_problems
from daemon.model.job import IMAGE_REVISION, KILL_TIMEOUT_MAX_S, Task
from daemon.model.levels import ATTRIBUTE
from daemon.model.seeds import SEEDS_SINCE
from daemon.model.volume import MKDIR, USUAL_CAPABILITIES, BackupPolicy, DynamicVolume
from daemon.model.wording import some_names
from plugins.durations import format_duration
from plugins.images import UPLOAD_SCHEME

_CONDITIONS = {
    "service_started": "started",
    "service_healthy": "healthy",
    "service_completed_successfully": "complete",
}
#: key of a service -> the key of the driver that takes the same value.
_SAME = {
    **{key: key for key in "cap_add cap_drop security_opt init tty privileged runtime shm_size".split()},  # noqa: SIM905
    **{key: key for key in ("group_add", "oom_score_adj", "userns_mode")},
    **{key: f"{key}_mode" for key in ("pid", "ipc", "uts")},
    "working_dir": "work_dir",
    "stdin_open": "interactive",
    "read_only": "readonly_rootfs",
    "cpuset": "cpuset_cpus",
    "cgroup": "cgroupns",
}
_NO = ("no", "none", "false")
#: what a container without limits reserves.
_MEMORY_MB = 64
#: what one of `cpus` reserves.
_CPU_MHZ = 1000
#: what a container reserves in a project with more than so many services.
_SMALL_MHZ, _MANY = 20, 16


def convert(
    project: Project, edition: Edition, options: Options, found: list[Diagnostic]
) -> tuple[Writer, Needs]:
    """The job file, and what it needs. Raises: DiagnosticError."""
    services = [Service(project, name, found, edition) for name in project.section("services")]
    given, place = project.whole.plain().get("x-encamp", {}), project.whole.keys.get("x-encamp")
    spread, node = given.get("spread", False), given.get("node", "")
    settings = {
        key: value for key, value in given.items() if key in ("namespace", "node_pool", "datacenters")
    }
    out = Writer(project.whole.range)
    needs = _needs(project, services, edition, options)
    found += differences.of_project(project, edition.number, spread=spread)
    if edition.is_first and edition.number > 1:
        differences.on_arrival(
            services, [each for each in services if not _policy(each, once=_is_once(each, services))]
        )
    for service in services:
        _check(service)
        differences.check_service(service)
        if service.get("build") is not None:
            check_build(service)
        if service.group != service.name:
            _check_guest(service, services)
    owners = [each for each in services if each.group == each.name]
    networks = [
        Network(each, count=each.replicas, spread=spread, has_private_ports=edition.has_private_ports)
        for each in owners
    ]
    Network.share_numbers(networks)
    out.line(f"# Converted from {Path(project.whole.range.source.name).name!a}.")
    with out.block("job", project.name):
        out.set(place, **settings)
        if not spread:
            out.comment("On one node, the groups reach each other by their aliases, at any port.")
            out.set(colocate=True)
        if node:
            deploy.constraint(out, place, "node.unique.name", node)
        if edition.number > 1:
            out.mapping("meta", {META: str(edition.number)})
            out.comment("Older nodes do not know all keys of the driver.")
            deploy.constraint(out, None, f"attr.{ATTRIBUTE}", str(SINCE[edition.number]), ">=")
        with out.block("update"):
            out.set(min_healthy_time="2s")
        for service, network in zip(owners, networks, strict=True):
            with out.block("group", service.name, service.place):
                _group(out, service, services, needs, network)
    found += [error(problem, None) for problem in value_problems(Enclosure(tasks=tuple(needs.encrypted)))]
    return out, needs


def _needs(project: Project, services: list[Service], edition: Edition, options: Options) -> Needs:
    """What is known before the services are converted."""
    needs = Needs(
        existing=edition.volumes,
        deployed_job=edition.job,
        is_current=edition.feature_level >= SEEDS_SINCE and edition.is_current,
        place=choose_place(project, services, edition, options),
        backup=_backup(project),
    )
    if edition.job is not None and not edition.job.stop:
        needs.deployed = {task.name: task for group in edition.job.task_groups for task in group.tasks}
        needs.feature_level = edition.feature_level
    if needs.place.directory or needs.place.volume:
        paths = {mount.path for mount in relative_mounts(services)}
        names = {
            folder_name(project),
            *(name(project, path) for path in paths for name in (volume_name, seeded_name)),
        }
        if needs.place.volume not in edition.volumes:
            needs.bypassed = sorted(names & edition.volumes)
    else:
        needs.homes = Homes(project, services, edition, adopts=options.adopts).by_path
    if edition.number > 1:
        needs.builds = builds_of(services)
    return needs


def _backup(project: Project) -> BackupPolicy | None:
    if (value := project.section("x-encamp").get("backup")) is None:
        return None
    given = {key: each for key, each in value.plain().items() if not key.startswith("x-")}
    policy = BackupPolicy(**given, stop_tasks=True)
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


def _is_once(service: Service, services: list[Service]) -> bool:
    awaited = (each.get("depends_on", {}).get(service.name) or {} for each in services)
    return service.get("x-encamp.once") or any(
        _CONDITIONS.get(each.get("condition", "")) == "complete" for each in awaited
    )


def _overlap_obstacle(members: list[Service], storages: list[Storage], network: Network) -> str:
    """Why an old and a new container cannot run at the same time; "": they can."""
    if members[0].edition == 1:
        return "the project has edition 1"
    may_share_data = members[0].edition >= RELEASES_EDITION
    if any(each.volumes or each.has_writable_mounts for each in storages) and not may_share_data:
        return "two containers would share a volume or a writable host path"
    if network.mode == "host" or (network.has_static_ports and not network.spread):
        return "two containers would need the same port of the node"
    if not (may_share_data or all(each.get("x-encamp.stateless") for each in members)):
        return "the image may keep data in a VOLUME; if it does not, set `x-encamp: {stateless: true}`"
    return ""


def _group(out: Writer, service: Service, services: list[Service], needs: Needs, network: Network) -> None:
    """The group of a service, and of its guests: the services that use its network."""
    members = [service, *(each for each in services if each.group == service.name != each.name)]
    count, once = service.replicas, _is_once(service, services)
    out.set(service.at("deploy.replicas"), count=count if count != 1 else None)
    if once:
        out.comment("It runs to completion, and again when it changes.")
        out.set(once=True)
    elif _may_end(service):
        out.set(service.at("restart"), may_complete=True)
    for each in members:
        _dependencies(out, each, {other.name: other.group for other in services})
        deploy.placement(out, each)
        if each.get("x-encamp.route") and (once or network.mode != "bridge"):
            each.error(
                "x-encamp.route", "a route needs a service that keeps running, in the network_mode bridge"
            )
    routes = [traefik.routing(each, network) for each in members]
    links = (link.partition(":") for each in services for link in each.get("links", []))
    network.write(
        out,
        [alias for name, _, alias in links if name == service.name],
        has_names=not (once and network.spread),
    )
    storages = [Storage(each, needs) for each in members]
    for storage in storages:
        storage.read()
    if service.edition > 1 and not all(each.get("x-encamp.stateless") for each in members):
        out.comment("Data in an image's VOLUME, a host path or a local image keeps the group on its node.")
        local_images = {image_of(member) for member in members if _has_local_image(member, needs)}
        writes_host_paths = any(storage.writes_host_paths for storage in storages)
        if local_images and not writes_host_paths:
            needs.bound_by_image[service.name] = local_images
        out.set(keep_anonymous_volumes=True, sticky_node=bool(local_images) or writes_host_paths or None)
    for label, source in {
        label: source for each in storages for label, source in each.volumes.items()
    }.items():
        with out.block("volume", label, service.at("volumes")):
            out.set(type="host", source=source)
    _restart(out, service, once=once)
    obstacle = "the service runs only once" if once else _overlap_obstacle(members, storages, network)
    deploy.update(out, members, count, once=once, obstacle=obstacle)
    if not once and service.edition == 1:
        _service(out, service, routes[0])
    for each, storage, route in zip(members, storages, routes, strict=True):
        with out.block("task", each.name, each.place):
            out.set(driver="docker")
            _task(out, each, storage, network.mode, route.labels)
            if each is not service:
                condition = (each.get("depends_on", {}).get(service.name) or {}).get("condition")
                with out.block("lifecycle", place=each.at("depends_on")):
                    out.set(hook="poststart", sidecar=not _may_end(each))
                    out.set(wait_for_checks=condition == "service_healthy" or None)
                _restart(out, each, once=False)
            if not once and each.edition > 1:
                _service(out, each, route)


def _has_local_image(service: Service, needs: Needs) -> bool:
    """Whether its image may be only in the engine that has built it."""
    image = image_of(service)
    if service.get("build") is None or registry_of(image) or image.startswith(UPLOAD_SCHEME):
        return False
    deployed = needs.deployed_job and needs.deployed_job.task(service.group, service.name)
    pin = deployed.image_pin if deployed else None
    return not (pin and pin.upload)


def _check_guest(service: Service, services: list[Service]) -> None:
    """A service with `network_mode: service:NAME`."""
    owners = {each.name: each for each in services if each.group == each.name}
    owner, where = owners.get(service.group), "network_mode"
    if service.edition == 1:
        service.error(where, "network_mode: service:NAME needs edition 2")
    elif owner is None:
        message = f'there is no service "{service.group}" with a network of its own'
        service.error(where, message, nearest(service.group, owners))
    elif any(each.replicas != 1 or _is_once(each, services) for each in (service, owner)):
        message = "services that share a network have one replica, and cannot run once"
        service.error(where, message, "give this service a network of its own")
    else:
        message = (
            f'"{service.name}" is a task in the group "{owner.name}": both are replaced and fail together'
        )
        service.warn(where, message)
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
        service.error(
            "build",
            f'the service "{service.name}" has no image',
            "add `image:`" + (" or `build:`" if service.edition > 1 else "; `build:` needs edition 2"),
        )
    elif service.get("build") is not None and service.edition == 1:
        service.warn("build", "the image is not built: nodes pull it")


def _dependencies(out: Writer, service: Service, known: dict[str, str]) -> None:
    """`known`: the group of each service."""
    linked = {each.partition(":")[0]: {"restart": True} for each in service.get("links", [])}
    for name, wanted in (linked | service.get("depends_on", {})).items():
        where, condition = f"depends_on.{name}", (wanted or {}).get("condition", "service_started")
        if condition not in _CONDITIONS:
            service.error(where, f'there is no condition "{condition}"', nearest(condition, _CONDITIONS))
        elif known.get(name) == service.group and service.group != service.name:
            if name != service.group:
                service.warn(
                    where, f'the services in the network of "{service.group}" start at the same time'
                )
        elif name in known:
            if not (wanted or {}).get("required", True):
                service.warn(
                    where, f'despite required: false, the service does not start while "{name}" fails'
                )
            with out.block("depends_on", place=service.at(where)):
                out.set(group=known[name], condition=_CONDITIONS[condition])
                out.set(restart=(service.edition > 1 and (wanted or {}).get("restart")) or None)
        elif (wanted or {}).get("required", True):
            service.error(
                where, f'there is no service "{name}", or its profile is not enabled', nearest(name, known)
            )


def _policy(service: Service, *, once: bool) -> str:
    """The restart policy in the form of `restart`; "": none."""
    policy = service.get("deploy.restart_policy", {})
    return str(service.get("restart", policy.get("condition", "any" if policy else "no" if once else "")))


def _may_end(service: Service) -> bool:
    return service.edition > 1 and _policy(service, once=False).partition(":")[0] in ("on-failure", *_NO)


def _restart(out: Writer, service: Service, *, once: bool) -> None:
    """A service that says nothing gets the defaults of a job, which keep it running."""
    policy = service.get("deploy.restart_policy", {})
    word, _, limit = _policy(service, once=once).partition(":")
    attempts = int(limit) if re.fullmatch(r"[0-9]{1,9}", limit) else policy.get("max_attempts")
    if word in _NO:
        attempts = 0
    elif word not in ("always", "unless-stopped", "on-failure", "any"):
        if word:
            service.error(
                "restart",
                f'there is no restart policy "{word}"',
                "use no, always, on-failure or unless-stopped",
            )
        return
    with out.block("restart", place=service.at("restart")):
        delay_ns = policy.get("delay") or NS_PER_S
        if attempts is None:
            out.set(
                mode="delay",
                attempts=10,
                delay=format_duration(delay_ns),
                interval=format_duration(30 * delay_ns),
            )
        else:
            out.set(mode="fail", attempts=attempts, delay=format_duration(delay_ns) if attempts else None)
    if attempts is not None and service.group == service.name:
        with out.block("reschedule", place=service.at("restart")):
            out.set(attempts=0, unlimited=False)


def _service_name(text: str) -> str:
    return re.sub(r"[^A-Za-z0-9]+", "-", text)[:63].strip("-")


def _service(out: Writer, service: Service, route: traefik.Routing) -> None:
    name = bare = _service_name(service.name)
    if service.edition > 1:
        whole = f"{service.project.name}-{service.name}"
        name = _service_name(whole if len(whole) <= 63 else f"{whole[:54]}-{zlib.crc32(whole.encode()):08x}")
    with out.block("service"):
        out.set(name=name, port=route.port, address_mode=route.address_mode)
        out.set(service.at("labels"), tags=route.tags or None)
        if name != bare:
            # Traefik would give a name without tags a router of its own, which has no middlewares
            out.set(alias=bare, alias_tags=[traefik.DISABLED])
        _healthcheck(out, service)
    for port, routes in _routes(service).items():
        # a service of its own, because the first one's address and port are those for other containers
        with out.block("service", place=service.at("x-encamp.route")):
            out.set(name=f"{name[:51]}-route-{port}", port=port, tags=[traefik.DISABLED])
            _healthcheck(out, service)
            for each in routes:
                with out.block("route"):
                    out.set(
                        **{
                            key: value
                            for key, value in each.items()
                            if key != "port" and not key.startswith("x-")
                        }
                    )


def _routes(service: Service) -> dict[str, list[dict[str, Any]]]:
    """By their port in the container."""
    listed = {str(each.get("target")) for each in service.get("ports", [])}
    listed |= {each.partition("/")[0] for each in service.get("expose", [])}
    found: dict[str, list[dict[str, Any]]] = {}
    for route in service.get("x-encamp.route", []):
        if not route.get("port") and len(listed) != 1:
            service.error(
                "x-encamp.route", "the route needs the container's port", "write {host: NAME, port: 8080}"
            )
            continue
        port = str(route.get("port") or min(listed))
        found.setdefault(port, []).append(route)
        published = (
            each for each in service.get("ports", []) if not each.get("host_ip", "").startswith("127.")
        )
        if any(str(each.get("target")) == port for each in published):
            service.warn(
                "ports",
                f"clients can bypass the route at the published port for {port}",
                "move it to `expose`",
            )
    return found


def _healthcheck(out: Writer, service: Service) -> None:
    check = service.get("healthcheck", {})
    kind, *words = service.verbatim(check.get("test")) or [""]
    if kind not in ("", "NONE", "CMD", "CMD-SHELL") or (kind.startswith("CMD") and not words):
        service.error("healthcheck.test", "expected NONE, or CMD or CMD-SHELL and a command")
        return
    if kind == "NONE" or check.get("disable"):
        return
    if service.group != service.name and _may_end(service):
        # the group would never become healthy after this task's end
        if check:
            service.warn(
                "healthcheck",
                "the healthcheck has no effect on a task that may end",
                "set restart: always",
            )
        return
    with out.block("check", place=service.at("healthcheck")):
        out.set(name="health", type="script")
        if not kind:
            out.set(from_image=True, interval="4s", timeout="10s")
            return
        command, *args = words if kind == "CMD" else ["/bin/sh", "-c", " ".join(words)]
        times = {
            key: format_duration(max(check.get(key) or 30 * NS_PER_S, NS_PER_S))
            for key in ("interval", "timeout")
        }
        out.set(command=command, args=args or None, **times, failures_before_critical=check.get("retries", 3))
        if check.get("start_period") and service.edition > 1:
            interval_ns = check.get("start_interval") or min(check.get("interval") or math.inf, 5 * NS_PER_S)
            out.set(start_period=format_duration(max(check["start_period"], NS_PER_S)))
            out.set(start_interval=format_duration(max(int(interval_ns), NS_PER_S)))


def _task(out: Writer, service: Service, storage: Storage, network_mode: str, routes: dict[str, str]) -> None:
    out.set(service.at("user"), user=service.get("user"))
    signal = service.get("stop_signal", "").upper()
    out.set(
        service.at("stop_signal"),
        kill_signal=(signal if signal.startswith("SIG") else f"SIG{signal}") if signal else None,
    )
    out.set(
        service.at("stop_grace_period"),
        kill_timeout=format_duration(service.get("stop_grace_period", 10 * NS_PER_S)),
    )
    if service.edition > 1 and service.get("stop_grace_period", 0) > KILL_TIMEOUT_MAX_S * NS_PER_S:
        out.set(full_kill_timeout=True)
    with out.block("config"):
        for key, values in _config(service, storage, network_mode):
            out.set(
                service.at(key), **{name: service.verbatim(each) for name, each in values.items() if each}
            )
        labels = {
            key: each or ""
            for key, each in service.get("labels", {}).items()
            if not key.startswith("traefik.")
        }
        out.mapping("labels", service.verbatim(labels) | routes, service.at("labels"))
        out.mapping("sysctl", service.get("sysctls", {}), service.at("sysctls"))
        out.mapping("storage_opt", service.get("storage_opt", {}), service.at("storage_opt"))
        limits = {
            name: f"{each.get('soft')}:{each.get('hard')}"
            for name, each in service.get("ulimits", {}).items()
        }
        out.mapping("ulimit", limits, service.at("ulimits"))
        logging = {"type": service.get("logging.driver"), "config": service.get("logging.options")}
        out.mapping("logging", {key: each for key, each in logging.items() if each}, service.at("logging"))
        if service.get("healthcheck.test") or service.get("healthcheck.disable"):
            out.mapping("healthchecks", {"disable": True})
        elif service.edition > 1:
            given = service.get("healthcheck", {}).items()
            timings = {
                key: each if key == "retries" else format_duration(each) for key, each in given if each
            }
            out.mapping("healthchecks", timings, service.at("healthcheck"))
        for device in service.listed("devices"):
            plain = device.plain()
            with out.block("devices", place=device.range):
                out.set(
                    host_path=plain.get("source"),
                    container_path=plain.get("target"),
                    cgroup_permissions=plain.get("permissions"),
                )
        storage.write(out, "mount")
    _environment(out, service, storage.needs)
    if (before := storage.needs.deployed.get(service.name)) is not None and IMAGE_REVISION in before.meta:
        out.mapping("meta", {IMAGE_REVISION: before.meta[IMAGE_REVISION]})
    _resources(out, service, before)
    storage.write(out, "volume_mount", "template")
    for name, words in service.verbatim(service.get("x-encamp.actions", {})).items():
        with out.block("action", name, service.at("x-encamp.actions")):
            out.set(command=next(iter(words), ""), args=words[1:] or None)


def _check_env_file(service: Service) -> None:
    """As in Compose, `-env-file` does not replace an `env_file`. A staging copy would get production's secrets."""
    names = service.project.contradicted.get(service.name)
    if names:
        report = service.error if service.edition >= RELEASES_EDITION else service.warn
        report(
            "environment",
            f"`env_file` would take {some_names(names)} from .env, although -env-file gives other values",
            "write `env_file: ${ENV_FILE:-.env}`, and let the other file name itself, as in ENV_FILE=staging.env",
        )


def _environment(out: Writer, service: Service, needs: Needs) -> None:
    _check_env_file(service)
    values = service.get("environment", {})
    private = {name: str(value) for name, value in values.items() if isinstance(value, Private)}
    needs.private_names[service.name] = frozenset(private)
    if private and service.edition >= RELEASES_EDITION:
        needs.encrypted.append(TaskValues(group=service.group, task=service.name, values=private))
        out.comment("The servers keep these values encrypted. Only a run of the Compose file sends them.")
        out.set(service.at("environment"), encrypted_env=sorted(private))
        values = {name: value for name, value in values.items() if name not in private}
    out.mapping("env", service.verbatim(values), service.at("environment"))


def _config(service: Service, storage: Storage, network_mode: str) -> list[tuple[str, dict[str, Any]]]:
    """The attributes of the driver's block, each with the key that it comes from."""
    entrypoint = service.get("entrypoint")
    return [
        ("image", {"image": image_of(service) or "none"}),
        ("pull_policy", _pull_policy(service)),
        ("cpus", {"cpus": service.edition > 1 and _cpu_limit(service)}),
        # the engine clears the image's entry point only for one empty word
        ("entrypoint", {"entrypoint": [""] if entrypoint == [] else entrypoint}),
        ("command", {"args": service.get("command")}),
        ("network_mode", {"network_mode": network_mode if network_mode == "host" else ""}),
        (
            "extra_hosts",
            {"extra_hosts": [each.replace("=", ":", 1) for each in service.get("extra_hosts", [])]},
        ),
        (
            "pids_limit",
            {"pids_limit": max(0, service.get("pids_limit", service.get("deploy.resources.limits.pids", 0)))},
        ),
        ("volumes", {"volumes": storage.host_paths}),
        *((key, {name: service.get(key)}) for key, name in _SAME.items()),
    ]


def _pull_policy(service: Service) -> dict[str, Any]:
    policy = service.get("pull_policy", "missing")
    if service.edition == 1:
        return {"force_pull": policy == "always"}
    if not service.get("image"):
        # a public registry may have another image of the name that is made up for a build
        return {"pull_policy": "never"}
    if re.fullmatch(r"daily|weekly|refresh|every_\w+", policy):
        service.warn("pull_policy", f"pull_policy {policy} is treated as always")
        policy = "always"
    return {"pull_policy": "missing" if policy in ("if_not_present", "build") else policy}


def _is_one_of_many(service: Service, deployed: Task | None) -> bool:
    """A deployed service keeps its reservation, because another one would replace its container."""
    if deployed is not None:
        return deployed.resources.cpu == _SMALL_MHZ
    return len(service.project.section("services")) > _MANY


def _cpu_limit(service: Service) -> float:
    return float(service.get("deploy.resources.limits.cpus") or service.get("cpus", 0))


def _resources(out: Writer, service: Service, deployed: Task | None) -> None:
    limits, reserved = (service.get(f"deploy.resources.{key}", {}) for key in ("limits", "reservations"))
    most_mb = math.ceil(limits.get("memory", service.get("mem_limit", 0)) / 2**20)
    least_mb = math.ceil(reserved.get("memory", service.get("mem_reservation", 0)) / 2**20)
    cpus = reserved.get("cpus") or (service.edition == 1 and _cpu_limit(service))
    with out.block("resources", place=service.at("deploy.resources")):
        if cpus:
            out.comment(f"A share of the processors, not a limit: {_CPU_MHZ} MHz for each of `cpus`.")
            out.set(cpu=math.ceil(cpus * _CPU_MHZ))
        elif _is_one_of_many(service, deployed):
            out.set(cpu=_SMALL_MHZ)
        if not most_mb:
            out.comment("It reserves a little, and may use all free memory of the node.")
        memory_mb = max(10, least_mb or min(_MEMORY_MB, most_mb or _MEMORY_MB))
        out.set(memory=memory_mb, memory_max=max(10, most_mb) if most_mb else -1)
        for gpu in (*reserved.get("devices", []), *service.get("gpus", [])):
            count = gpu.get("count", "")
            if not count.isdecimal():
                service.warn(
                    "gpus" if service.get("gpus") else "deploy.resources",
                    "the service gets one GPU",
                    "set count",
                )
            with out.block("device", f"{gpu['driver']}/gpu" if gpu.get("driver") else "gpu"):
                out.set(count=int(count[:6]) if count.isdecimal() else 1)
