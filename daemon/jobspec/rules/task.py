"""Rules for a task. Pure."""

import posixpath
import re
from collections import Counter
from typing import Any

from daemon.jobspec.diagnostics import nearest
from daemon.jobspec.rules.constraints import check_constraints
from daemon.jobspec.rules.policies import check_restart, one_of
from daemon.jobspec.rules.preferences import check_affinities
from daemon.jobspec.rules.problem import Report, step
from daemon.jobspec.rules.signals import check_signal
from daemon.jobspec.rules.templates import check_path, check_secrets_and_actions, check_templates
from daemon.model.job import Task, TaskGroup
from daemon.model.resources import DeviceRequest, Resources
from daemon.model.security.credentials import Identity
lazy from daemon.jobspec.rules.artifacts import check_artifacts
lazy from daemon.jobspec.rules.csi import check_plugin
lazy from daemon.jobspec.rules.destinations import warn_if_hidden
lazy from daemon.jobspec.rules.vault import check_vault

#: with a suffix such as `.stdout.12345`, this still fits into a file name.
NAME_BYTES_MAX = 240
_HOOKS = ("prestart", "poststart", "poststop")
_PROPAGATION = ("private", "host-to-task", "bidirectional")


def check_task(task: Task, group: TaskGroup, report: Report) -> None:
    _check_name(task, report)
    if not task.driver:
        report.error("driver", "a task needs a driver", 'e.g. driver = "docker"')
    elif "${" in task.driver:
        word = task.driver.removeprefix("${").removesuffix("}")
        report.error("driver", "the driver must be a plain name", f'write driver = "{word}"')
    report.need(task.kill_timeout_ns >= 0, "kill_timeout", "kill_timeout cannot be negative")
    report.need(task.shutdown_delay_ns >= 0, "shutdown_delay", "shutdown_delay cannot be negative")
    check_signal(task.kill_signal, "kill_signal", report)
    if (hook := task.pre_stop) is not None:
        inner = report.below("pre_stop")
        inner.need(bool(hook.command), "command", "pre_stop needs a command")
        inner.need(not _has_nul([hook.command, *hook.args]), "", "a command cannot contain a NUL character")
        inner.need(hook.timeout_ns > 0, "timeout", "timeout must be positive")
    if task.artifacts:
        check_artifacts(task, report)
    check_templates(task, report)
    check_secrets_and_actions(task, report)
    check_identities(task, report)
    if task.vault is not None:
        check_vault(task.vault, report.below("vault"))
    _check_environment(task, report)
    report.need(not _has_nul(task.config), "config", "a string in config cannot contain a NUL character")
    check_resources(task.resources, report.below("resources"))
    check_constraints(task.constraints, report, in_task=True)
    check_affinities(task.affinities, report)
    if task.restart_policy is not None:
        check_restart(task.restart_policy, report.below("restart"), of_task=True)
    if task.lifecycle is not None:
        _check_lifecycle(task, report.below("lifecycle"))
    _check_logs(task, group, report.below("logs"))
    _check_mounts(task, group, report)
    _check_scaling(task, report)
    if task.csi_plugin_config is not None:
        check_plugin(task.csi_plugin_config, task.driver, report.below("csi_plugin"))
    if task.dispatch_payload is not None:
        check_inside(task.dispatch_payload.file, "file", report.below("dispatch_payload"))


def _check_scaling(task: Task, report: Report) -> None:
    seen: Counter[str] = Counter()
    for policy in task.scaling_policies:
        name = policy.type.removeprefix("vertical_")
        seen[name] += 1
        inner = report.below(step("scaling", name, seen[name]))
        inner.need(
            name in ("cpu", "mem"), "", f'scaling in a task must be for "cpu" or "mem", not for "{name}"'
        )
        inner.need(seen[name] == 1, "", f'scaling "{name}" is given twice')
        inner.need(0 <= policy.min <= (policy.max or policy.min), "min", "min must be between 0 and max")
        inner.warn(
            "",
            "scaling in a task has no effect unless you run an external autoscaler",
            "`encamp job recommend` proposes sizes",
        )


def _check_environment(task: Task, report: Report) -> None:
    for place, names in (("env", task.env), ("encrypted_env", task.encrypted_env)):
        for key in names:
            report.need(
                bool(key) and "=" not in key and "\0" not in key,
                place,
                f'"{key}" is not a valid name for an environment variable',
            )
    for key, value in task.env.items():
        report.need("\0" not in value, "env", f'the value of "{key}" cannot contain a NUL character')
    for key in task.encrypted_env:
        # an override wins over `env`, and has an empty id where the file has no encrypted value
        is_unique = key not in task.env or task.overridden_ids.get(key) == ""
        report.need(is_unique, "encrypted_env", f'"{key}" is in `env` too', "remove one of them")


def _has_nul(value: Any) -> bool:
    if isinstance(value, dict):
        return any(map(_has_nul, value.values()))
    return any(map(_has_nul, value)) if isinstance(value, list) else isinstance(value, str) and "\0" in value


def _check_name(task: Task, report: Report) -> None:
    if not task.name:
        report.error("", "a task needs a name")
    elif task.name == "alloc":
        report.error(
            "", 'a task cannot be named "alloc": that is the shared directory', "choose another name"
        )
    elif "/" in task.name or not task.name.isprintable() or task.name in (".", ".."):
        report.error(
            "", f'the task name "{task.name}" is not a valid directory name', "use letters, digits and -"
        )
    elif len(task.name.encode()) > NAME_BYTES_MAX:
        report.error(
            "",
            f"a task's name can have at most {NAME_BYTES_MAX} bytes, because its log files are named after it",
        )


def check_inside(path: str, key: str, report: Report) -> None:
    """Check that a path stays inside its directory."""
    if not path:
        report.error(key, f"{key} is missing")
        return
    shown = posixpath.normpath(path)
    if "\0" in path or shown in (".", "..") or shown.startswith(("../", "/")):
        report.error(key, f'"{path}" points outside the directory of the task')


def check_resources(resources: Resources, report: Report) -> None:
    """Check the resources that a task requests."""
    report.need(resources.cores >= 0, "cores", "cores cannot be negative")
    if resources.cores > 0:
        message = f"cpu ({resources.cpu} MHz) and cores ({resources.cores}) are mutually exclusive"
        report.need(resources.cpu == 0, "cores", message, "leave one of them out")
    else:
        report.need(resources.cpu >= 1, "cpu", "cpu must be at least 1 MHz")
    seen: Counter[str] = Counter()
    for device in resources.devices:
        seen[device.name] += 1
        _check_device(device, report.below(step("device", device.name, seen[device.name])))
    report.need(
        resources.memory_mb >= 10, "memory", f"memory must be at least 10 MB, not {resources.memory_mb}"
    )
    most = resources.memory_max_mb
    if most not in (0, -1) and most < resources.memory_mb:
        message = f"memory_max ({most} MB) must be at least memory ({resources.memory_mb} MB)"
        report.error("memory_max", message, "or -1 for no limit")


def _check_device(device: DeviceRequest, report: Report) -> None:
    parts = device.name.split("/")
    if not (1 <= len(parts) <= 3 and all(parts)):
        message = f'"{device.name}" does not name a device'
        report.error("", message, "write type, vendor/type or vendor/type/name")
    report.need(device.count >= 1, "count", f"count must be at least 1, not {device.count}")
    check_affinities(device.affinities, report)
    for at, constraint in enumerate(device.constraints):
        if constraint.operand.startswith("distinct_"):
            message = f"{constraint.operand} applies to nodes, not to devices"
            report.below(f"constraint[{at}]").error("operator", message)
            return
    check_constraints(device.constraints, report, in_task=True)


def _check_lifecycle(task: Task, report: Report) -> None:
    assert task.lifecycle is not None
    if not task.lifecycle.hook:
        report.error("hook", "a lifecycle block needs a hook", f"one of: {', '.join(_HOOKS)}")
        return
    one_of(report, "hook", task.lifecycle.hook, _HOOKS)


def _check_logs(task: Task, group: TaskGroup, report: Report) -> None:
    logs = task.log_config
    report.need(logs.max_files >= 1, "max_files", "max_files must be at least 1")
    report.need(logs.max_file_size_mb >= 1, "max_file_size", "max_file_size must be at least 1 MB")
    report.need(logs.rate_limit_bytes >= 0, "rate_limit", "rate_limit cannot be negative")
    total, disk = logs.max_files * logs.max_file_size_mb, group.ephemeral_disk.size_mb
    if not logs.disabled and total >= disk:
        message = f"logs of {logs.max_files} x {logs.max_file_size_mb} MB do not fit on a disk of {disk} MB"
        report.error("max_files", message, "lower them, or raise ephemeral_disk { size } of the group")


def _check_mounts(task: Task, group: TaskGroup, report: Report) -> None:
    for at, mount in enumerate(task.volume_mounts):
        inner = report.below(f"volume_mount[{at}]")
        if mount.volume not in group.volumes:
            advice = nearest(mount.volume, group.volumes) or 'declare it in the group: volume "NAME" { ... }'
            inner.error("volume", f'the group has no volume "{mount.volume}"', advice)
        inner.need(bool(mount.destination), "destination", "a volume_mount needs a destination")
        if mount.volume in group.volumes and group.volumes[mount.volume].mount_flags:
            message = (
                'a volume with mount_flags needs propagation_mode "private": propagated mounts would '
                "not have the flags"
            )
            inner.need(mount.propagation_mode in ("", "private"), "propagation_mode", message)
        one_of(inner, "propagation_mode", mount.propagation_mode or "private", _PROPAGATION)
        one_of(inner, "selinux_label", mount.selinux_label or "z", ("z", "Z"))
        if mount.subpath:
            inner.need(
                _is_inner_path(mount.subpath), "subpath", "subpath must be a relative path without . or .."
            )
            inner.need(
                task.driver in ("docker", "podman"), "subpath", "subpath needs the driver docker or podman"
            )
        if mount.seed:
            is_local = _is_inner_path(mount.seed) and mount.seed.startswith("local/")
            inner.need(is_local, "seed", "seed must be a path below local/")
            inner.need(
                mount.subpath.split("/")[0] == "data", "seed", 'seed needs subpath = "data", or one below it'
            )


def _is_inner_path(path: str) -> bool:
    return "\0" not in path and {"", ".", ".."}.isdisjoint(path.split("/"))


_NAME = re.compile(r"[A-Za-z0-9_-]{1,128}")


def check_identities(task: Task, report: Report) -> None:
    seen = Counter(identity.name for identity in task.identities)
    for at, identity in enumerate(task.identities):
        inner = report.below(f"identity[{at}]")
        inner.need(seen[identity.name] == 1, "name", f'the task has two identities "{identity.name}"')
        _check_identity(task, identity, inner)


def _check_identity(task: Task, identity: Identity, report: Report) -> None:
    is_valid_name = _NAME.fullmatch(identity.name) is not None
    report.need(
        is_valid_name,
        "name",
        f'"{identity.name}" is not a valid identity name',
        "use letters, digits, _ and -",
    )
    one_of(report, "change_mode", identity.change_mode, ("noop", "restart", "signal"))
    if identity.change_mode == "signal":
        check_signal(identity.change_signal, "change_signal", report)
    report.need(identity.ttl_ns >= 0, "ttl", "ttl cannot be negative")
    if identity.filepath:
        report.need(identity.file, "filepath", "filepath requires file = true", "file = true")
        check_path(task, identity.filepath, "filepath", report)
        warn_if_hidden(task, identity.filepath, "filepath", report)
    is_for_login = task.vault is not None and identity.name == task.vault.identity
    if not identity.env and not identity.file and not is_for_login:
        report.warn("", f'the task does not get the identity "{identity.name}"', "file = true or env = true")
    elif not identity.audience:
        report.warn(
            "aud", "a token without an audience is accepted by every program", 'aud = ["vault.example"]'
        )
    elif identity.aud and not identity.ttl_ns:
        # encamp's own API accepts a token only while its allocation runs
        report.warn("ttl", "a token without a ttl never expires", 'ttl = "1h"')
    if identity.env and identity.ttl_ns and identity.change_mode != "restart":
        report.warn("env", "a running task keeps the old token in its environment", 'change_mode = "restart"')
