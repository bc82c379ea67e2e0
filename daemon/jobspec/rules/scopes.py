"""Rules for namespaces and node pools, whether they come from a file or from a request. Pure."""

import re

from daemon.jobspec.rules.problem import Problem, Report
from daemon.jobspec.rules.restricted import ALLOWED, RAW_EXEC, RAW_EXEC_REASON
from daemon.jobspec.validate import PRIORITY_MAX
from daemon.model.patterns import matches
from daemon.model.scheduling.scheduler_config import ALGORITHMS
from daemon.model.scopes import (
    BUILT_IN_POOLS,
    DEFAULT,
    POOL_NAME,
    Capabilities,
    Namespace,
    NodePool,
    PoolLimits,
)
from daemon.model.security.acl import TEXT_MAX

LIST_MAX = 256
META_CHARS_MAX = 64 * 1024
_NAME = re.compile(r"[A-Za-z0-9-]{1,128}")
_POOL_PATTERN = re.compile(r"[A-Za-z0-9_*-]{1,128}")
_HOST_PATTERN = re.compile(r"[a-z0-9.*-]{1,253}")
_DRIVER = re.compile(r"[A-Za-z0-9_.-]{1,128}")
_DEVICE = re.compile(r"[^/*]{1,128}(/[^/*]{1,128}){0,2}")
_MODE = re.compile(r"host|bridge|none|cni/[A-Za-z0-9_.-]{1,128}")
_POOL_ADVICE = "use 1 to 128 letters, digits, - and _"


def check_namespace_spec(space: Namespace) -> list[Problem]:
    """All that is wrong with a namespace."""
    report = Report()
    _check_common(space, _NAME, "use 1 to 128 letters, digits and hyphens", report)
    message = f"max_priority must be between 1 and {PRIORITY_MAX}, not {space.max_priority}"
    report.need(0 <= space.max_priority <= PRIORITY_MAX, "max_priority", message)
    _check_list(
        space.route_hosts, "route_hosts", _HOST_PATTERN, "a host name or pattern in lower case", report
    )
    device_forms = "the name of a device: TYPE, VENDOR/TYPE or VENDOR/TYPE/MODEL"
    _check_list(space.allowed_devices, "allowed_devices", _DEVICE, device_forms, report)
    _check_plugin_drivers(space.allowed_plugin_drivers, report)
    if space.capabilities is not None:
        _check_capabilities(space.capabilities, report.below("capabilities"))
    if space.node_pool_configuration is not None:
        _check_pool_limits(space.node_pool_configuration, report.below("node_pool_config"))
    return report.problems


def check_pool_spec(pool: NodePool) -> list[Problem]:
    """All that is wrong with a node pool."""
    report = Report()
    _check_common(pool, POOL_NAME, _POOL_ADVICE, report)
    message = f'the node pool "{pool.name}" is built in, and cannot be changed'
    report.need(pool.name not in BUILT_IN_POOLS, "name", message, "create a pool with another name")
    algorithm = pool.scheduler_configuration.scheduler_algorithm if pool.scheduler_configuration else ""
    message = f"the algorithm is {' or '.join(ALGORITHMS)}, not {algorithm[:140]!r}"
    report.below("scheduler_config").need(algorithm in ("", *ALGORITHMS), "scheduler_algorithm", message)
    return report.problems


def _check_common(spec: Namespace | NodePool, name: re.Pattern[str], advice: str, report: Report) -> None:
    # programs match on `invalid name "..."`
    report.need(bool(name.fullmatch(spec.name)), "name", f'invalid name "{spec.name[:140]}"', advice)
    report.need(len(spec.description) <= TEXT_MAX, "description", f"it has more than {TEXT_MAX} characters")
    size = sum(len(key) + len(value) for key, value in spec.meta.items())
    report.need(size <= META_CHARS_MAX, "meta", f"it has more than {META_CHARS_MAX} characters")


def _check_list(words: tuple[str, ...], key: str, form: re.Pattern[str], what: str, report: Report) -> None:
    report.need(len(words) <= LIST_MAX, key, f"the list has more than {LIST_MAX} entries")
    for word in words[:LIST_MAX]:
        report.need(bool(form.fullmatch(word)), key, f"{word[:140]!r} is not {what}")


def _check_plugin_drivers(drivers: tuple[str, ...], report: Report) -> None:
    key = "allowed_plugin_drivers"
    _check_list(drivers, key, _DRIVER, "the name of a driver", report)
    if RAW_EXEC in drivers:
        advice = "run such jobs in a namespace that is not restricted"
        report.error(key, f'"{RAW_EXEC}" cannot be allowed: {RAW_EXEC_REASON}', advice)
    for driver in sorted(ALLOWED.keys() & drivers):
        message = (
            f'"{driver}" is built in: it is allowed already, but only with the keys that are known to be safe'
        )
        report.error(key, message, "remove it; `encamp help namespaces` lists the keys")


def _check_capabilities(found: Capabilities, report: Report) -> None:
    for key in ("enabled_task_drivers", "disabled_task_drivers"):
        _check_list(getattr(found, key), key, _DRIVER, "the name of a driver", report)
    for key in ("enabled_network_modes", "disabled_network_modes"):
        _check_list(getattr(found, key), key, _MODE, "a network mode: host, bridge, none or cni/NAME", report)


def _check_pool_limits(found: PoolLimits, report: Report) -> None:
    for key in ("allowed", "denied"):
        _check_list(getattr(found, key) or (), key, _POOL_PATTERN, "a name or pattern of node pools", report)
    if found.allowed is not None and found.denied:
        report.error("denied", "allowed and denied cannot be used together", "keep one of them")
    if found.default:
        message = f"{found.default[:140]!r} is not the name of a node pool"
        report.need(bool(POOL_NAME.fullmatch(found.default)), "default", message, _POOL_ADVICE)
    elif any(matches(pattern, DEFAULT) for pattern in found.denied):
        message = f'the pool "{DEFAULT}" is denied, but jobs that name no pool use it'
        report.error("denied", message, 'set default = "POOL" in this block')
