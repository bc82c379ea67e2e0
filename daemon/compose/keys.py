"""The keys of a Compose file, each with its form. Pure.

Source: the Compose Specification.
"""

from typing import Any

from daemon.compose import forms as f
from daemon.compose.forms import Form, Origin, each_of, forms, keyed, named
from daemon.jobspec.body import Value, wrap

#: keys of a service that do nothing to a container under `docker compose up -d` on Linux either.
IDLE = "attach develop isolation"
#: keys of a service that have no meaning in a cluster.
IGNORED = """annotations pull_refresh_after cgroup_parent blkio_config memswap_limit mem_swappiness
oom_kill_disable cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares"""
IGNORED_IN_BUILD = "entitlements isolation privileged provenance sbom ulimits no_cache_filter"
#: key -> what to do instead.
REFUSED = {
    "volumes_from": "mount the same named volumes in both services",
    "external_links": "put both services into an external network, and use the other one's name",
    "label_file": "write the labels into the file",
    "use_api_socket": "mount /var/run/docker.sock",
    "umask": "set it in the command, as in sh -c 'umask 027; exec PROGRAM'",
    "pre_start": "make it a service, and wait for that with service_completed_successfully",
    "post_start": "remove it, convert the file, and add a task with a lifecycle block",
    "pre_stop": "remove it, convert the file, and add a pre_stop block to the task",
    **dict.fromkeys(
        ("mac_address", "credential_spec", "device_cgroup_rules", "provider", "models"), "remove it"
    ),
}
_TEXTS, _TEXT_OR_MORE = each_of(f.text), each_of(f.text, or_one=True)
_PAIRS = named(f.text, f.assignment)
_ROUTE = keyed(
    {
        **forms(f.text, "host path tls protocol basic_auth sticky response_timeout max_latency"),
        **forms(_TEXT_OR_MORE, "allow redirect_from error_statuses"),
        **forms(f.integer, "port max_error_percent"),
        **forms(f.flag, "strip_path redirect_http probe public"),
    },
    lambda value, _: {"host": f.text(value)},
)


def _mount(value: Value, origin: Origin) -> Value:
    """A relative path becomes `local`: a path on the machine of the command, and not of the node."""
    found = _MOUNT(value, origin)
    found = found if isinstance(found, Value) else wrap(found, value.range)
    plain = found.plain()
    if not plain.get("target") or not plain.get("type"):
        f.refuse(value, "a mount needs a type and a target")
    found.data["target"] = Value(plain["target"].rstrip("/") or "/", value.range)
    if plain["type"] == "bind" and not (plain.get("source") or "/").startswith(("/", "~")):
        found.data["local"] = Value(f.path(found.data["source"], origin), value.range)
    return found


def _env_file(value: Value, origin: Origin) -> dict[str, Any]:
    """It keeps the `spelling` of its path, because Compose reads a file again that is spelt in another way."""
    found = f.apply(_ENV_FILE, value, origin).plain() or {}
    if not found.get("path"):
        f.refuse(value, "an env_file needs a path")
    if found.get("format") not in (None, "", "raw"):
        f.refuse(value, "the only `format` of an env_file is raw")
    return {**found, "spelling": f.text(value.data["path"] if isinstance(value.data, dict) else value)}


def _unless_empty(value: Value, _: Origin) -> tuple[str, ...]:
    return (word,) if (word := f.text(value)) else ()


def _unsupported(advice: str) -> Form:
    return lambda value, _: f.refuse(value, "this section is not supported", advice)


def _device(value: Value, _: Origin) -> dict[str, Any]:
    source, target, access = [*f.text(value).split(":"), "", ""][:3]
    target, access = (target, access) if target.startswith("/") else (source, target)
    return {"source": source, "target": target, "permissions": access or "rwm"}


def _test(value: Value, origin: Origin) -> Any:
    if isinstance(value.data, list):
        return each_of(f.private_text)(value, origin)
    return ["CMD-SHELL", f.private_text(value)]


_MOUNT = keyed(
    {
        **forms(f.text, "type source target consistency"),
        "read_only": f.flag,
        "bind": keyed(forms(f.text, "propagation selinux recursive") | {"create_host_path": f.flag}),
        "volume": keyed({"nocopy": f.flag, "subpath": f.text, "labels": f.anything}),
        "tmpfs": keyed({"size": f.size, "mode": f.mode}),
        "image": f.anything,
    },
    f.mount,
)
_PORT = keyed(
    forms(f.text, "name published host_ip protocol app_protocol mode") | {"target": f.integer}, f.ports
)
_GRANT = keyed(
    {**forms(f.text, "source target"), **forms(f.integer, "uid gid"), "mode": f.mode},
    lambda value, _: {"source": f.text(value)},
)
_ENV_FILE = keyed(
    {"path": f.path, "required": f.flag, "format": f.text},
    lambda value, origin: {"path": f.path(value, origin)},
)
_HEALTHCHECK = keyed(
    {"test": _test, "retries": f.integer, "disable": f.flag}
    | forms(f.duration, "interval timeout start_period start_interval")
)
_DEPENDENCY = keyed({"condition": f.text, **forms(f.flag, "restart required")})
_ATTACHMENT = keyed(
    {"aliases": _TEXTS}
    | forms(f.anything, "priority gw_priority driver_opts interface_name")
    | forms(f.anything, "ipv4_address ipv6_address link_local_ips mac_address")
)
_GPU = keyed(
    forms(f.text, "driver count") | forms(_TEXTS, "capabilities device_ids") | {"options": f.anything}
)
_RESOURCES = keyed({"cpus": f.number, "memory": f.size, "pids": f.integer, "devices": each_of(_GPU)})
_DEPLOY = keyed(
    {
        "replicas": f.integer,
        "labels": _PAIRS,
        "resources": keyed(forms(_RESOURCES, "limits reservations")),
        "restart_policy": keyed(
            {"condition": f.text, "max_attempts": f.integer} | forms(f.duration, "delay window")
        ),
        **forms(f.text, "mode endpoint_mode"),
        "placement": keyed({"constraints": _TEXTS} | forms(f.anything, "preferences max_replicas_per_node")),
        "update_config": keyed(
            {"parallelism": f.integer, "max_failure_ratio": f.anything}
            | forms(f.duration, "delay monitor")
            | forms(f.text, "order failure_action")
        ),
        "rollback_config": f.anything,
    }
)
_LIMIT = keyed(
    forms(f.integer, "soft hard"), lambda value, _: dict.fromkeys(("soft", "hard"), f.integer(value))
)
_BUILD = keyed(
    {
        "context": f.context,
        "additional_contexts": named(f.context, f.assignment),
        "extra_hosts": f.hosts,
        "secrets": each_of(_GRANT),
        **forms(f.text, "dockerfile dockerfile_inline target network shm_size"),
        **forms(_TEXTS, "cache_from cache_to tags platforms"),
        **forms(_PAIRS, "args labels"),
        "ssh": named(f.path, f.assignment),
        **forms(f.flag, "no_cache pull"),
        **forms(f.anything, IGNORED_IN_BUILD),
    },
    lambda value, origin: {"context": f.context(value, origin)},
)
SERVICE: dict[str, Form] = {
    "build": _BUILD,
    **forms(f.anything, f"{IDLE} {IGNORED} {' '.join(REFUSED)}"),
    **forms(
        f.text, "image restart container_name hostname domainname network_mode user working_dir stop_signal"
    ),
    **forms(f.text, "runtime platform pull_policy cpuset pid ipc uts userns_mode cgroup"),
    **forms(f.flag, "read_only init stdin_open tty privileged"),
    **forms(f.integer, "scale pids_limit oom_score_adj"),
    **forms(f.size, "mem_limit mem_reservation shm_size"),
    **forms(f.words, "command entrypoint"),
    **forms(_TEXTS, "expose links cap_add cap_drop security_opt dns_opt group_add profiles"),
    **forms(_TEXT_OR_MORE, "dns_search tmpfs"),
    "dns": each_of(_unless_empty, or_one=True),
    **forms(_PAIRS, "sysctls storage_opt"),
    **forms(f.private_pairs, "environment labels"),
    **forms(each_of(_GRANT), "secrets configs"),
    "cpus": f.number,
    "gpus": each_of(lambda value, origin: {} if value.data == "all" else _GPU(value, origin), or_one=True),
    "stop_grace_period": f.duration,
    "env_file": each_of(_env_file, or_one=True),
    "ports": each_of(_PORT),
    "volumes": each_of(_mount),
    "devices": each_of(keyed(forms(f.text, "source target permissions"), _device)),
    "extra_hosts": f.hosts,
    "healthcheck": _HEALTHCHECK,
    "depends_on": named(_DEPENDENCY, lambda name: (name, {"condition": "service_started", "required": True})),
    "networks": named(_ATTACHMENT, lambda name: (name, None)),
    "deploy": _DEPLOY,
    "ulimits": named(_LIMIT),
    "logging": keyed({"driver": f.text, "options": _PAIRS}),
    "extends": keyed({"service": f.text, "file": f.path}, lambda value, _: {"service": f.text(value)}),
    "x-encamp": keyed(
        {
            **forms(f.flag, "once stateless fail_on_oom"),
            "actions": named(f.words),
            "postgres": keyed({"standby": f.integer, "strict": f.flag}),
            "route": each_of(_ROUTE, or_one=True),
        }
        | {"timeout": f.duration}
        | forms(f.text, "cron time_zone")
    ),
}
_BACKUP = keyed(
    forms(f.text, "target cron time_zone rehearse")
    | {"keep": named(f.integer), "stop_tasks": f.flag, "max_freeze": f.duration, "exclude": _TEXTS}
)


def _no_backup(value: Value) -> bool:
    if f.flag(value):
        f.refuse(value, "a backup needs a target", "write `backup: {target: NAME}`")
    return False


_SHARED: dict[str, Form] = {
    **forms(f.text, "name driver"),
    **forms(f.anything, "labels driver_opts"),
    "external": lambda value, _: (
        (value if value.data else True) if isinstance(value.data, dict) else f.flag(value)
    ),
}
_CONTENT = keyed(_SHARED | {"file": f.path} | forms(f.text, "environment content template_driver"))
_PATHS = each_of(f.path, or_one=True)
#: an entry of `x-encamp.environments`, which is read before the files are merged.
ENVIRONMENT = keyed(
    forms(f.text, "name branch context namespace")
    | forms(_PATHS, "files env_file")
    | {"profiles": _TEXTS, "variables": named(f.text)}
)
FILE = keyed(
    {
        **forms(f.text, "name version"),
        "services": named(keyed(SERVICE)),
        "volumes": named(keyed(_SHARED)),
        "networks": named(
            keyed(
                _SHARED | {"internal": f.flag} | forms(f.anything, "ipam attachable enable_ipv4 enable_ipv6")
            )
        ),
        **forms(named(_CONTENT), "secrets configs"),
        "jobs": _unsupported("make each job a service with `x-encamp: {once: true}`, or with `cron`"),
        "models": _unsupported("run the model as a service"),
        "include": each_of(
            keyed(
                {"path": _PATHS, "env_file": _PATHS, "project_directory": f.path},
                lambda value, origin: {"path": [f.path(value, origin)]},
            )
        ),
        "x-encamp": keyed(
            {
                "spread": f.flag,
                "in_place": f.flag,
                "override": f.flag,
                "backup": lambda value, origin: (
                    _BACKUP(value, origin) if isinstance(value.data, dict) else _no_backup(value)
                ),
                "environments": _unsupported("move it into the main file"),
                "edition": f.integer,
                "datacenters": _TEXTS,
            }
            | forms(f.text, "namespace node_pool node directory ports")
        ),
    }
)
