"""The blocks and keys of job files that encamp supports. The table of unsupported ones is in `support`."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property


@dataclass(frozen=True, slots=True)
class Key:
    """An attribute. `kind`: string, int, number, bool, duration, strings, map, size."""

    name: str
    kind: str
    #: only used in the HTTP API's JSON.
    hidden: bool = False


@dataclass(frozen=True, slots=True)
class Child:
    """A block inside a block. `many`: it may be repeated. `block` None: it is free-form, and is read as one object."""

    name: str
    block: BlockDef | None
    many: bool = False
    labels: int = 0
    #: the kind of block that is implied around it, with the same label.
    within: str = ""


@dataclass(frozen=True)
class BlockDef:
    """A block with its keys and inner blocks."""

    name: str
    keys: tuple[Key, ...] = ()
    children: tuple[Child, ...] = ()

    def key(self, name: str) -> Key | None:
        """The attribute with this name."""
        return self._keys_by_name.get(name)

    def child(self, name: str) -> Child | None:
        """The inner block with this name."""
        return self._children_by_name.get(name)

    @cached_property
    def _keys_by_name(self) -> dict[str, Key]:
        return {key.name: key for key in self.keys}

    @cached_property
    def _children_by_name(self) -> dict[str, Child]:
        return {child.name: child for child in self.children}


def _keys(**kinds: str) -> tuple[Key, ...]:
    return tuple(Key(name, kind) for name, kind in kinds.items())


CONSTRAINT = BlockDef(
    "constraint",
    _keys(
        attribute="string",
        operator="string",
        value="string",
        version="string",
        semver="string",
        regexp="string",
        set_contains="string",
        distinct_hosts="bool",
        distinct_property="string",
    ),
)
AFFINITY = BlockDef(
    "affinity",
    _keys(
        attribute="string",
        operator="string",
        value="string",
        version="string",
        semver="string",
        regexp="string",
        set_contains="string",
        set_contains_all="string",
        set_contains_any="string",
        weight="int",
    ),
)
SPREAD_TARGET = BlockDef("target", _keys(percent="int"))
SPREAD = BlockDef(
    "spread",
    _keys(attribute="string", weight="int"),
    (Child("target", SPREAD_TARGET, many=True, labels=1),),
)
UPDATE = BlockDef(
    "update",
    _keys(
        max_parallel="int",
        health_check="string",
        min_healthy_time="duration",
        healthy_deadline="duration",
        progress_deadline="duration",
        auto_revert="bool",
        auto_promote="bool",
        canary="int",
    ),
)
MIGRATE = BlockDef(
    "migrate",
    _keys(
        max_parallel="int",
        health_check="string",
        min_healthy_time="duration",
        healthy_deadline="duration",
    ),
)
DISCONNECT = BlockDef(
    "disconnect",
    _keys(lost_after="duration", stop_on_client_after="duration", replace="bool", reconcile="string"),
)
SCALING = BlockDef("scaling", _keys(min="int", max="int", enabled="bool"), (Child("policy", None),))
RESCHEDULE = BlockDef(
    "reschedule",
    _keys(
        attempts="int",
        interval="duration",
        delay="duration",
        delay_function="string",
        max_delay="duration",
        unlimited="bool",
    ),
)
RESTART = BlockDef(
    "restart",
    _keys(attempts="int", interval="duration", delay="duration", mode="string", render_templates="bool"),
)
EPHEMERAL_DISK = BlockDef("ephemeral_disk", _keys(size="int", sticky="bool", migrate="bool"))
PORT = BlockDef("port", _keys(static="int", to="int", ignore_collision="bool", host_network="string"))
DNS = BlockDef("dns", _keys(servers="strings", searches="strings", options="strings"))
CNI = BlockDef("cni", _keys(args="map"))
NETWORK = BlockDef(
    "network",
    _keys(mode="string", hostname="string"),
    (Child("port", PORT, many=True, labels=1), Child("dns", DNS), Child("cni", CNI)),
)
#: the classic form: only the ports of a task's network are used.
TASK_NETWORK = BlockDef("task network", (), (Child("port", PORT, many=True, labels=1),))
VOLUME = BlockDef(
    "volume",
    _keys(
        type="string",
        source="string",
        read_only="bool",
        per_alloc="bool",
        sticky="bool",
        access_mode="string",
        attachment_mode="string",
    ),
    (Child("mount_options", BlockDef("mount_options", _keys(mount_flags="strings"))),),
)
VOLUME_MOUNT = BlockDef(
    "volume_mount",
    _keys(volume="string", destination="string", read_only="bool", propagation_mode="string"),
)
#: no check ever warns, so both values of `ignore_warnings` ask for what happens anyway.
CHECK_RESTART = BlockDef("check_restart", _keys(limit="int", grace="duration", ignore_warnings="bool"))
CHECK = BlockDef(
    "check",
    _keys(
        name="string",
        type="string",
        port="string",
        address_mode="string",
        path="string",
        protocol="string",
        method="string",
        body="string",
        interval="duration",
        timeout="duration",
        tls_skip_verify="bool",
        on_update="string",
        success_before_passing="int",
        failures_before_critical="int",
    ),
    (Child("header", None), Child("check_restart", CHECK_RESTART)),
)
SERVICE = BlockDef(
    "service",
    _keys(
        name="string",
        port="string",
        provider="string",
        tags="strings",
        canary_tags="strings",
        address="string",
        address_mode="string",
        on_update="string",
    ),
    (
        Child("check", CHECK, many=True),
        Child("check_restart", CHECK_RESTART),
        Child("meta", None),
        Child("canary_meta", None),
    ),
)
CHANGE_SCRIPT = BlockDef(
    "change_script",
    _keys(
        command="string", args="strings", timeout="duration", fail_on_error="bool", run_on_first_render="bool"
    ),
)
TEMPLATE = BlockDef(
    "template",
    _keys(
        data="string",
        source="string",
        destination="string",
        change_mode="string",
        change_signal="string",
        env="bool",
        perms="string",
        uid="int",
        gid="int",
        splay="duration",
        left_delimiter="string",
        right_delimiter="string",
        once="bool",
        rolling="bool",
        error_on_missing_key="bool",
    ),
    (
        Child("change_script", CHANGE_SCRIPT),
        Child("wait", BlockDef("wait", _keys(min="duration", max="duration"))),
    ),
)
ARTIFACT = BlockDef(
    "artifact",
    _keys(source="string", destination="string", mode="string", chown="bool", insecure="bool"),
    (Child("options", None), Child("headers", None)),
)
SECRET = BlockDef("secret", _keys(provider="string", path="string"))
IDENTITY = BlockDef(
    "identity",
    _keys(
        name="string",
        aud="strings",
        env="bool",
        file="bool",
        filepath="string",
        ttl="duration",
        change_mode="string",
        change_signal="string",
    ),
)
ACTION = BlockDef("action", _keys(command="string", args="strings"))
LOGS = BlockDef(
    "logs", _keys(max_files="int", max_file_size="int", disabled="bool", rate_limit="size", quote="bool")
)
LIFECYCLE = BlockDef("lifecycle", _keys(hook="string", sidecar="bool"))
DISPATCH_PAYLOAD = BlockDef("dispatch_payload", _keys(file="string"))
PERIODIC = BlockDef(
    "periodic",
    _keys(
        cron="string",
        crons="strings",
        enabled="bool",
        prohibit_overlap="bool",
        time_zone="string",
        missed="string",
    ),
)
PARAMETERIZED = BlockDef(
    "parameterized", _keys(payload="string", meta_required="strings", meta_optional="strings")
)
DEVICE = BlockDef(
    "device",
    _keys(count="int"),
    (Child("constraint", CONSTRAINT, many=True), Child("affinity", AFFINITY, many=True)),
)
RESOURCES = BlockDef(
    "resources",
    _keys(cpu="int", cores="int", memory="int", memory_max="int"),
    (Child("network", TASK_NETWORK, many=True), Child("device", DEVICE, many=True, labels=1)),
)
TASK = BlockDef(
    "task",
    (
        *_keys(
            driver="string",
            user="string",
            leader="bool",
            kill_timeout="duration",
            kill_signal="string",
            shutdown_delay="duration",
        ),
        Key("port_labels", "map", hidden=True),
    ),
    (
        Child("config", None),
        Child("env", None),
        Child("meta", None),
        Child("resources", RESOURCES),
        Child("constraint", CONSTRAINT, many=True),
        Child("affinity", AFFINITY, many=True),
        Child("volume_mount", VOLUME_MOUNT, many=True),
        Child("restart", RESTART),
        Child("logs", LOGS),
        Child("lifecycle", LIFECYCLE),
        Child("dispatch_payload", DISPATCH_PAYLOAD),
        Child("service", SERVICE, many=True),
        Child("artifact", ARTIFACT, many=True),
        Child("template", TEMPLATE, many=True),
        Child("secret", SECRET, many=True, labels=1),
        Child("action", ACTION, many=True, labels=1),
        Child("identity", IDENTITY, many=True),
        Child("scaling", SCALING, many=True, labels=1),
    ),
)
GROUP = BlockDef(
    "group",
    _keys(
        count="int",
        shutdown_delay="duration",
        max_run_duration="duration",
        max_running="int",
        max_client_disconnect="duration",
        stop_after_client_disconnect="duration",
    ),
    (
        Child("constraint", CONSTRAINT, many=True),
        Child("affinity", AFFINITY, many=True),
        Child("spread", SPREAD, many=True),
        Child("task", TASK, many=True, labels=1),
        Child("volume", VOLUME, many=True, labels=1),
        Child("network", NETWORK, many=True),
        Child("restart", RESTART),
        Child("reschedule", RESCHEDULE),
        Child("update", UPDATE),
        Child("migrate", MIGRATE),
        Child("disconnect", DISCONNECT),
        Child("scaling", SCALING),
        Child("ephemeral_disk", EPHEMERAL_DISK),
        Child("secret", SECRET, many=True, labels=1),
        Child("service", SERVICE, many=True),
        Child("meta", None),
    ),
)
LINK = BlockDef("link", _keys(label="string", url="string"))
UI = BlockDef("ui", _keys(description="string"), (Child("link", LINK, many=True),))
JOB = BlockDef(
    "job",
    _keys(
        region="string",
        namespace="string",
        id="string",
        name="string",
        type="string",
        priority="int",
        all_at_once="bool",
        datacenters="strings",
        node_pool="string",
        max_running="int",
    ),
    (
        Child("ui", UI),
        Child("secret", SECRET, many=True, labels=1),
        Child("periodic", PERIODIC),
        Child("parameterized", PARAMETERIZED),
        Child("constraint", CONSTRAINT, many=True),
        Child("affinity", AFFINITY, many=True),
        Child("spread", SPREAD, many=True),
        Child("group", GROUP, many=True, labels=1),
        Child("task", TASK, many=True, labels=1, within="group"),
        Child("update", UPDATE),
        Child("migrate", MIGRATE),
        Child("reschedule", RESCHEDULE),
        Child("meta", None),
    ),
)
