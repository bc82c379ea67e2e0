"""Warns where the job will not do what the project does under `docker compose up`. Pure.

Not here: keys that are refused, and warnings that arise while one entry is converted.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from daemon.compose.keys import IGNORED
from daemon.compose.project import Project
from daemon.compose.service import Service
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import Diagnostic, warning
from daemon.jobspec.source import Range
from daemon.model.base import NS_PER_S

#: the default of the agent's `max_kill_timeout`.
_KILL_MAX_S = 30
#: the path of a mapping, in which `*` is any entry; its keys that have no effect; and what to do instead.
_NO_EFFECT = (
    ("services.*", IGNORED, ""),
    (
        "services.*.deploy",
        "endpoint_mode placement update_config rollback_config",
        "convert the file, and use constraint and update blocks",
    ),
    ("services.*.deploy.restart_policy", "window", ""),
    ("services.*.deploy.resources.limits", "devices", "move it to reservations"),
    ("services.*.deploy.resources.reservations", "pids", "move it to limits"),
    ("services.*.deploy.resources.reservations.devices.*", "device_ids options", ""),
    ("services.*.gpus.*", "device_ids options", ""),
    ("services.*.depends_on.*", "restart", "after an update, run `encamp job restart -group SERVICE JOB`"),
    ("services.*.healthcheck", "start_interval", ""),
    ("services.*.networks.*", "priority gw_priority driver_opts interface_name", ""),
    ("services.*.volumes.*", "image", ""),
    ("services.*.volumes.*.bind", "selinux", "set volumes.selinuxlabel in the agent's docker plugin"),
    ("services.*.volumes.*.bind", "recursive create_host_path", ""),
    ("services.*.volumes.*.volume", "labels", ""),
    ("volumes.*", "labels", ""),
    ("volumes.*.external", "name", "write `external: true`, with `name:` beside it"),
    ("networks.*", "name driver driver_opts labels ipam attachable enable_ipv4 enable_ipv6", ""),
    ("secrets.*", "name", "an external secret is the variable's item with the key of this entry"),
    ("secrets.*.external", "name", "an external secret is the variable's item with the key of this entry"),
    ("secrets.*", "driver driver_opts labels template_driver", ""),
    ("configs.*", "name driver driver_opts labels template_driver", ""),
)
#: values that ask for what happens anyway.
_NEUTRAL = {
    "restart": False,
    "create_host_path": True,
    "driver": "bridge",
    "enable_ipv4": True,
    "enable_ipv6": False,
}


def of_project(project: Project) -> Iterator[Diagnostic]:
    """Warnings about keys without effect, and about networks."""
    for path, keys, advice in _NO_EFFECT:
        named = [word for word in path.split(".")[2:] if word != "*"]
        for mapping in _mappings(project.whole, path.split(".")):
            for key in keys.split():
                if key in mapping.data and mapping.data[key].data != _NEUTRAL.get(key):
                    message = f"{'.'.join([*named, key])} has no effect"
                    yield warning(message, _place(mapping, key), suggestion=advice)
    networks = project.section("networks")
    for name, network in networks.items():
        place, plain = _place(project.whole.data["networks"], name), network.plain()
        if plain.get("external"):
            advice = "other jobs reach a published port by the name SERVICE.service.encamp"
            yield warning(f'the external network "{name}" is not joined', place, suggestion=advice)
        elif len(networks) > 1 or plain.get("internal"):
            yield warning(
                f'the network "{name}" isolates nothing: all allocations of a node share one', place
            )


def _place(mapping: Value, key: str) -> Range:
    place: Range = (mapping.keys or {}).get(key, mapping.range)
    return place


def _mappings(value: Value, path: list[str]) -> Iterator[Value]:
    if isinstance(value.data, dict) and not path:
        yield value
    elif isinstance(value.data, dict | list) and path:
        for name, inner in value.data.items() if isinstance(value.data, dict) else enumerate(value.data):
            if path[0] in ("*", name):
                yield from _mappings(inner, path[1:])


def check_service(service: Service, *, once: bool) -> None:
    """Add the warnings about keys that have another effect. `once`: the service runs to completion."""
    if service.get("stop_grace_period", 0) > _KILL_MAX_S * NS_PER_S:
        message = f"a node waits at most {_KILL_MAX_S}s for a container to stop, unless its agent allows more"
        service.warn("stop_grace_period", message, "raise client.max_kill_timeout")
    for key in ("restart", "deploy.restart_policy.condition"):
        if not once and service.get(key, "").partition(":")[0] in ("on-failure", "no", "none", "false"):
            advice = "if the service is meant to end, add `x-encamp: {once: true}`"
            service.warn(key, "an exit with the code 0 counts as a failure, too", advice)
    check = service.get("healthcheck", {})
    if check.keys() & {"interval", "timeout", "retries"} and not (check.get("test") or check.get("disable")):
        message = "without a test, the image's HEALTHCHECK keeps its own interval, timeout and retries"
        service.warn("healthcheck", message, "repeat the image's test here")
    _check_pull_policy(service)


def _check_pull_policy(service: Service) -> None:
    policy = service.get("pull_policy", "always")
    is_latest = re.fullmatch(r"(.*/)?[^:@/]*(:latest)?", service.get("image", ""))
    if policy == "always" or (policy in ("missing", "if_not_present") and not is_latest):
        return
    if is_latest:
        message = f"pull_policy {policy} has no effect: the tag latest is pulled at every start"
        service.warn("pull_policy", message, "give the image another tag")
    else:
        service.warn(
            "pull_policy", f"pull_policy {policy} has no effect: the image is pulled if a node lacks it"
        )
