"""The blocks and keys of job files. blocks.py explains the declarations, and `support.py` lists unsupported keys. Pure.

Each block says what a change of its keys does to running allocations, and each key what a restricted namespace may do
with it. Neither has a default, so that nobody can forget to decide.
"""

from typing import Any

from msgspec.structs import replace

from daemon.jobspec.schema.blocks import BlockDef, Child, Key, Permitted, Refused, Update, block
from daemon.model.artifact import Artifact
from daemon.model.job import (
    Action,
    CSIPluginConfig,
    DispatchPayload,
    Job,
    JobLink,
    JobUI,
    MigrationBasis,
    MountOptions,
    PreStop,
    Task,
    TaskGroup,
    VolumeMount,
    VolumeRequest,
)
from daemon.model.networking.connect import (
    Connect,
    Expose,
    ExposedPath,
    Gateway,
    GatewayService,
    IngressGateway,
    IngressListener,
    SidecarProxy,
    SidecarService,
    TerminatingGateway,
    Upstream,
)
from daemon.model.networking.route import Route
from daemon.model.networking.service import Check, CheckRestart, Service
from daemon.model.policies import (
    Affinity,
    Constraint,
    DisconnectStrategy,
    EphemeralDisk,
    Lifecycle,
    LogRotation,
    MigrateStrategy,
    ParameterizedConfig,
    PeriodicConfig,
    ReschedulePolicy,
    RestartPolicy,
    Spread,
    SpreadTarget,
    UpdateStrategy,
)
from daemon.model.releases.dependency import Dependency
from daemon.model.releases.multiregion import Multiregion, MultiregionRegion, MultiregionStrategy
from daemon.model.releases.pins import ImagePin
from daemon.model.releases.task_variables import EnvFile, TaskVariables
from daemon.model.resources import CNIConfig, DeviceRequest, DNSConfig, Network, Port, Resources, Segment
from daemon.model.runs.batch import Workspace
from daemon.model.runs.one_off import Schedule
from daemon.model.scheduling.scaling import ScalingPolicy, ScalingTarget, TaskScaling
from daemon.model.security.credentials import Identity, Secret, SecretConfig
from daemon.model.security.vault import Vault
from daemon.model.storage.postgres import Postgres
from daemon.model.template import ChangeScript, Template, TemplateWait

IN_PLACE, DESTRUCTIVE, CONDITIONAL = Update.IN_PLACE, Update.DESTRUCTIVE, Update.CONDITIONAL
ALLOWED, LIMITED = Permitted.ALLOWED, Permitted.LIMITED
_WRITABLE_PATH = "in a Compose file, add :ro to a relative path, or use a named volume for data"
NO_CSI_PLUGINS = Refused("CSI plugins")


def job_block(
    name: str, struct: Any, update: Update, doc: str, *members: Key | Child, **options: Any
) -> BlockDef:
    """Declare a block of job files."""
    for each in members:
        if each.restricted is None and (isinstance(each, Key) or each.block is None):
            raise TypeError(
                f'may a restricted namespace set "{each.name}"? Pass ALLOWED, LIMITED or Refused(...)'
            )
    return block(name, doc, *members, struct=struct, update=update, **options)


# fmt: off
# Placement

CONSTRAINT = job_block("constraint", Constraint, IN_PLACE,
    "A condition that a node must meet. A node must meet all constraints of the job, the group and its tasks.",
    Key("attribute", "The node property to compare, such as `${attr.kernel.name}` or `${meta.rack}`.",
        ALLOWED, field="l_target"),
    Key("operator",
        "`=`, `==`, `is`, `!=`, `not`, `<`, `<=`, `>`, `>=`, `version`, `semver`, `regexp`, `set_contains`, "
        "`set_contains_all`, `set_contains_any`, `is_set`, `is_not_set`, `distinct_hosts` or `distinct_property`.",
        ALLOWED, field="operand"),
    Key("value",
        "The value to compare the attribute with; for `distinct_property`, how many allocations may share a value.",
        ALLOWED, field="r_target"),
    Key("version", 'Short for the operator `version` with this value, such as `">= 1.2, < 2"`.', ALLOWED, field=""),
    Key("semver", "Short for the operator `semver`, which orders pre-releases as Semantic Versioning does.",
        ALLOWED, field=""),
    Key("regexp", "Short for the operator `regexp` with this RE2 pattern.", ALLOWED, field=""),
    Key("set_contains",
        "Short for the operator `set_contains`: the attribute must have all of these comma-separated values.",
        ALLOWED, field=""),
    Key("distinct_hosts", "Place each allocation on a different node.",
        ALLOWED, field="", kind="bool", default="false"),
    Key("distinct_property", "Place allocations on nodes with different values of this attribute.", ALLOWED, field=""),
)
AFFINITY = job_block("affinity", Affinity, IN_PLACE,
    "A preference for nodes, which changes their score. System jobs cannot have one.",
    Key("attribute", "The node property to compare.", ALLOWED, field="l_target"),
    Key("operator", "As in a constraint, except for `is_set`, `is_not_set`, `distinct_hosts` and `distinct_property`.",
        ALLOWED, field="operand"),
    Key("value", "The value to compare the attribute with.", ALLOWED, field="r_target"),
    Key("version", "Short for the operator `version` with this value.", ALLOWED, field=""),
    Key("semver", "Short for the operator `semver` with this value.", ALLOWED, field=""),
    Key("regexp", "Short for the operator `regexp` with this RE2 pattern.", ALLOWED, field=""),
    Key("set_contains", "Short for the operator `set_contains` with these comma-separated values.", ALLOWED, field=""),
    Key("set_contains_all", "The same as `set_contains`.", ALLOWED, field=""),
    Key("set_contains_any", "Prefer nodes whose attribute has at least one of these comma-separated values.",
        ALLOWED, field=""),
    Key("weight", "From -100 to 100, but not 0. A negative weight avoids the nodes that match.", ALLOWED),
)
SPREAD_TARGET = job_block("target", SpreadTarget, IN_PLACE,
    "The share of the allocations for one value of the attribute; the label `*` covers all other values.",
    Key("percent", "The share, from 0 to 100.", ALLOWED),
    label="value",
)
SPREAD = job_block("spread", Spread, IN_PLACE,
    "Distributes the allocations of a group over the values of an attribute: evenly, or by `target` blocks.",
    Key("attribute", "The node property to spread over, such as `${node.datacenter}`.", ALLOWED),
    Key("weight", "From 1 to 100, relative to the other spread blocks of the group and job.", ALLOWED),
    Child("target", SPREAD_TARGET, field="spread_target", title="SpreadTarget"),
)
DEPENDS_ON = job_block("depends_on", Dependency, IN_PLACE,
    "Holds back new allocations until another group or job is ready; see `encamp help dependencies`.",
    Key("group", "The group to wait for.", ALLOWED, default="all groups of `job`"),
    Key("job", "The job to wait for, in the same namespace.", ALLOWED, default="this job"),
    Key("condition", "`started`, `healthy` or `complete`.",
        ALLOWED, default="complete for a group that ends, else healthy"),
    Key("timeout", "After this long, the deployment or the batch job fails.", ALLOWED, default="no limit"),
    Key("restart", "An update that replaces the other group of this job also replaces this one, afterwards.", ALLOWED),
    Key("skip_min_healthy_time", "A group with checks is `healthy` as soon as they pass.", ALLOWED),
)

# Policies

_ORDER = Key("order",
    "`stop-first`, or `start-first`: the old allocation stops only when its replacement is healthy.", ALLOWED, own=True)
UPDATE = job_block("update", UpdateStrategy, IN_PLACE,
    "How a deployment replaces the allocations of a service or system job when the job changes.",
    Key("max_parallel", "How many allocations are replaced at a time; 0 replaces all at once, without a deployment.",
        ALLOWED),
    Key("health_check",
        "What makes an allocation healthy: `checks` (its tasks run and its checks pass), `task_states` (its tasks "
        "run) or `manual`.", ALLOWED),
    Key("min_healthy_time", "How long an allocation must pass the health check before it counts as healthy.", ALLOWED),
    Key("healthy_deadline",
        "The time after which an allocation that is not healthy counts as unhealthy. The default does not limit a "
        "group with `once` while it runs.", ALLOWED),
    Key("progress_deadline",
        "The deployment fails if no allocation becomes healthy for this long; with 0, at the first unhealthy one.",
        ALLOWED),
    Key("auto_revert", "Restore the last stable version of the job if the deployment fails.", ALLOWED),
    Key("auto_promote", "Promote the canaries as soon as all of them are healthy.", ALLOWED),
    Key("canary",
        "How many allocations of the new version start beside the old ones and wait for promotion; in system jobs, a "
        "percentage of the nodes.", ALLOWED),
    _ORDER,
    Key("prefer_start_first",
        "Use `start-first` if neither the old nor the new allocation has a static port, a device, or data that it "
        "writes.", ALLOWED, own=True),
    Key("start_while_stopping",
        "Start a replacement, also in a drain, as soon as the old allocation has begun to stop, if neither has a "
        "static port, a device, or data that it writes.", ALLOWED, own=True),
    Key("start_ahead",
        "While new allocations wait for `min_healthy_time`, start the next ones beside their predecessors, if these "
        "nodes have room. This has the conditions of `prefer_start_first`.", ALLOWED, own=True),
    Key("share_data", "Allow `start-first` although both allocations write to the same volumes or host paths.",
        ALLOWED, own=True),
    Key("probation",
        "A changed group fails the deployment when an instance has crashed three times, or a check has used up its "
        "retries, until this long after the deployment has succeeded.", ALLOWED, default="none", own=True),
    Key("protect_data",
        "With `probation`: no `auto_revert` happens after a new image has started on the group's data.",
        ALLOWED, own=True),
    Key("has_written_deadline", "", ALLOWED, hidden=True, own=True),
)
MIGRATE = job_block("migrate", MigrateStrategy, IN_PLACE,
    "How quickly the allocations of a service leave a node in a drain or a rebalance.",
    Key("max_parallel", "How many allocations of the group may be missing or not yet healthy at a time.", ALLOWED),
    Key("health_check", "What makes a replacement healthy: `checks` or `task_states`.", ALLOWED),
    Key("min_healthy_time", "How long a replacement must pass the health check before it counts as healthy.", ALLOWED),
    Key("healthy_deadline", "The time after which a replacement that is not healthy counts as unhealthy.", ALLOWED),
    _ORDER,
)
DISCONNECT = job_block("disconnect", DisconnectStrategy, IN_PLACE,
    "What happens to the allocations of a node that the servers cannot reach.",
    Key("lost_after",
        "How long the allocations keep the status `unknown` before they are lost; 0 marks them as lost at once.",
        ALLOWED),
    Key("stop_on_client_after", "The node stops the allocations when it has not reached a server for this long.",
        ALLOWED, default="never"),
    Key("replace", "Start replacements while the allocations are `unknown`.", ALLOWED),
    Key("reconcile",
        "Which allocation continues when the node returns: `best_score`, `keep_original`, `keep_replacement` or "
        "`longest_running`.", ALLOWED),
)
SCALING_TARGET = job_block("target", ScalingTarget, IN_PLACE,
    "Autoscaling: the load that each instance should have. The key that needs the most instances decides.",
    Key("cpu", "CPU usage, in percent of the reservation.", ALLOWED, default="none"),
    Key("memory", "Memory usage, in percent of the reservation.", ALLOWED, default="none"),
    Key("requests", "Requests a second to the group's routes.", ALLOWED, default="none"),
    Key("down_after", "How long the load must stay low before the count is reduced.", ALLOWED),
)
SCALING = job_block("scaling", ScalingPolicy, IN_PLACE,
    'In a group, the limits of autoscaling and of `encamp job scale`. In a task (`"cpu"` or `"mem"`), it is only '
    "stored for external autoscalers.",
    Key("min", "The lowest count. A group without a `count` starts with it.", ALLOWED, default="the group's count"),
    Key("max", "The highest count.", ALLOWED, default="required in a group"),
    Key("enabled", "`false` pauses autoscaling.", ALLOWED),
    Child("policy", None, ALLOWED, doc="Settings for an external autoscaler; encamp only stores them."),
    Child("target", SCALING_TARGET, field="encamp_target", title="Target", own=True),
)
TASK_SCALING = replace(SCALING, struct=TaskScaling, label="type", children=SCALING.children[:1])
RESCHEDULE = job_block("reschedule", ReschedulePolicy, IN_PLACE,
    "How failed allocations are replaced, preferably on another node. System and sysbatch jobs are not rescheduled.",
    Key("attempts", "How many replacements are allowed within `interval`, unless `unlimited` is set.",
        ALLOWED, default="0; batch: 1"),
    Key("interval", "The sliding window in which `attempts` are counted.", ALLOWED, default="none; batch: 24h"),
    Key("delay", "The wait before the first replacement.", ALLOWED, default="30s; batch: 5s"),
    Key("delay_function", "How the wait grows: `constant`, `exponential` or `fibonacci`.",
        ALLOWED, default="exponential; batch: constant"),
    Key("max_delay", "The longest wait.", ALLOWED, default="1h; batch: none"),
    Key("unlimited", "Replace failed allocations however often they fail.", ALLOWED, default="true; batch: false"),
)
RESTART = job_block("restart", RestartPolicy, IN_PLACE,
    "How a task is restarted on its node after it has exited; in batch jobs, after it has failed.",
    Key("attempts", "How many restarts are allowed within `interval`.", ALLOWED, default="2; batch: 3"),
    Key("interval", "The window in which `attempts` are counted.", ALLOWED, default="30m; batch: 24h"),
    Key("delay", "The wait before each restart.", ALLOWED),
    Key("mode", "When the attempts are used up, `fail` fails the allocation and `delay` waits for the next interval.",
        ALLOWED),
    Key("render_templates", "Render all templates again before each restart.", ALLOWED, update=DESTRUCTIVE),
)

# Networks

PORT = job_block("port", Port, DESTRUCTIVE, "A port of the node. Tasks get its number as `NOMAD_PORT_<label>`.",
    Key("static", "A fixed port number on the node.", ALLOWED, field="value", default="a dynamic port"),
    Key("to", "The port inside the allocation's network or container; -1 means the same number as on the node.",
        ALLOWED, default="none"),
    Key("ignore_collision", "Allow several allocations on one node to use this static port.", ALLOWED),
    Key("host_network", "The name of a `host_network` in the agent's configuration, whose address the port uses.",
        ALLOWED, default="the node's address"),
    Key("loopback", "Use the address 127.0.0.1, which only the node's own programs reach.", ALLOWED, own=True),
    Key("address", "Map the port only at this IP address. The allocation fails on a node that lacks it.",
        Refused("ports at chosen addresses"), own=True),
    Key("all_addresses", "Map the port at all addresses of the node, also at public ones.",
        Refused("ports at all addresses"), own=True),
    Key("public", "Let everybody reach the mapped port, whatever the machine's firewall says.",
        Refused("public ports"), own=True),
    Key("private", "Let only the cluster's nodes and private networks reach the mapped port.",
        ALLOWED, default="true for a port without an address, in a cluster created by 0.7 or newer", own=True),
    Key("protocol", "Map the port only for `tcp` or for `udp`, with the mode `bridge`.",
        ALLOWED, default="both", own=True),
    label="label",
)
SEGMENT = job_block("segment", Segment, DESTRUCTIVE,
    "Isolates the group on the node's bridge: it reaches only the groups of its namespace that name the same segment.",
    Key("aliases", "Further host names by which the members of this segment reach the group.",
        ALLOWED, update=IN_PLACE),
    Key("internal", "A group whose segments are all internal cannot reach other machines.", ALLOWED),
    label="name",
)
DNS = job_block("dns", DNSConfig, DESTRUCTIVE,
    "The resolver settings of the tasks. Keys that are left out keep the node's values. raw_exec ignores the block.",
    Key("servers", "IP addresses of name servers.", ALLOWED, default="the node's"),
    Key("searches", "Search domains.", ALLOWED, default="the node's"),
    Key("options", "Resolver options, such as `ndots:2`.", ALLOWED, default="the node's"),
)
CNI = job_block("cni", CNIConfig, DESTRUCTIVE, "Settings for a network of the mode `cni/NAME`.",
    Key("args", "Values that the CNI plugins get in `CNI_ARGS`.", ALLOWED),
)
NETWORK = job_block("network", Network, DESTRUCTIVE, "The network and the ports of a group.",
    Key("mode",
        "`host` shares the node's network; `bridge`, `private`, `cni/NAME` and `none` give each allocation its own.",
        LIMITED),
    Key("hostname", "The host name of the tasks, with the modes `bridge`, `private` and `cni/NAME`.", ALLOWED),
    Key("aliases", "Host names by which its job and the members of its segments reach this group, in `bridge` mode.",
        ALLOWED, update=bool, own=True),
    Child("port", PORT, LIMITED, field="reserved_ports", update=frozenset, title="Static Port"),
    Child("port", PORT, field="dynamic_ports", update=frozenset, title="Dynamic Port", hidden=True), Child("dns", DNS),
    Child("cni", CNI), Child("segment", SEGMENT, own=True),
)
TASK_NETWORK = job_block("task network", None, DESTRUCTIVE,
    "The legacy place for ports. They are moved to the group, with a warning.",
    Child("port", PORT, many=True, labels=1),
)

# The service mesh

UPSTREAMS = job_block("upstreams", Upstream, DESTRUCTIVE,
    "A port in the allocation that forwards to a healthy instance of another service.",
    Key("destination_name", "The service to connect to.", ALLOWED, default="required"),
    Key("destination_namespace", "Its namespace; an intention there must allow the connection.",
        ALLOWED, default="the job's"),
    Key("datacenter", "Use only instances in this datacenter.", ALLOWED, default="any"),
    Key("local_bind_port", "The port that tasks connect to.", ALLOWED, default="required"),
    Key("local_bind_address", "The address that tasks connect to.", ALLOWED),
)
PATH = job_block("path", ExposedPath, DESTRUCTIVE,
    "An HTTP path that clients outside the mesh may read with GET or HEAD.",
    Key("path", "The exact path, such as `/metrics`.", ALLOWED, default="required"),
    Key("protocol", "Only `http` is supported.", ALLOWED),
    Key("local_path_port", "The port at which a task serves the path, on 127.0.0.1.", ALLOWED, default="required"),
    Key("listener_port", "The label of the group's port that clients connect to.", ALLOWED, default="required"),
)
EXPOSE = job_block("expose", Expose, DESTRUCTIVE, "Opens single HTTP paths of a service in the mesh.",
    Child("path", PATH, aliases=("Path",), title="Paths"),
)
PROXY = job_block("proxy", SidecarProxy, DESTRUCTIVE, "What the node's proxy does for the service.",
    Key("local_service_address", "The service's address in its allocation.", ALLOWED),
    Key("local_service_port", "Its port there.", ALLOWED, default="the service's `port`"),
    Child("upstreams", UPSTREAMS), Child("expose", EXPOSE, aliases=("ExposeConfig",)),
)
SIDECAR_SERVICE = job_block("sidecar_service", SidecarService, DESTRUCTIVE,
    "Adds the service to the mesh, and registers `NAME-sidecar-proxy`.",
    Key("port", "The label of the group's port for connections from the mesh.", ALLOWED, default="a new dynamic port"),
    Key("tags", "The tags of `NAME-sidecar-proxy`.", ALLOWED, update=IN_PLACE),
    Child("proxy", PROXY),
    Child("meta", None, ALLOWED, doc="The `meta` of `NAME-sidecar-proxy`.", update=IN_PLACE),
)
GATEWAY_SERVICE = job_block("gateway service", GatewayService, DESTRUCTIVE, "A service behind a gateway.",
    Key("name", "Its name, in the job's namespace.", ALLOWED, default="required"),
)
LISTENER = job_block("listener", IngressListener, DESTRUCTIVE,
    "A port at which clients outside the mesh reach one service.",
    Key("port", "The port inside the group's network.", ALLOWED, default="required"),
    Key("protocol", "Only `tcp` is supported; it carries HTTP, too.", ALLOWED),
    Child("service", GATEWAY_SERVICE),
)
INGRESS = job_block("ingress", IngressGateway, DESTRUCTIVE, "A gateway from outside into the mesh.",
    Child("listener", LISTENER, title="Listeners"),
)
TERMINATING = job_block("terminating", TerminatingGateway, DESTRUCTIVE,
    "A gateway from the mesh to services without a sidecar.",
    Child("service", GATEWAY_SERVICE),
)
GATEWAY = job_block("gateway", Gateway, DESTRUCTIVE,
    "Makes the service a gateway of the mesh. Its group needs no task.",
    Child("ingress", INGRESS, LIMITED), Child("terminating", TERMINATING, LIMITED),
)
CONNECT = job_block("connect", Connect, DESTRUCTIVE,
    "Encrypts and authenticates a service's traffic; see `encamp help connect`.",
    Child("sidecar_service", SIDECAR_SERVICE), Child("gateway", GATEWAY),
)

# Services

CHECK_RESTART = job_block("check_restart", CheckRestart, IN_PLACE,
    "Restarts the task, or all tasks for a service of the group, when a check keeps failing.",
    Key("limit", "Restart after this many failures in a row; 0 never restarts.", ALLOWED),
    Key("grace", "Ignore failures for this long after a start.", ALLOWED),
    Key("ignore_warnings", "Do not count the warnings of a script as failures.", ALLOWED),
)
CHECK = job_block("check", Check, IN_PLACE, "A health check of the service, which the node repeats.",
    Key("name", "The name in messages and in `encamp alloc checks`.", ALLOWED, default="from the service's name"),
    Key("type",
        "`http` passes with a status below 400, `tcp` when a connection succeeds, `grpc` when the health service says "
        "SERVING, and `script` with the exit code 0.", ALLOWED, default="required"),
    Key("port", "A port label or a number.", LIMITED, field="port_label", default="the service's port"),
    Key("address_mode", "Which address is checked: `host`, `driver`, `alloc` or `alloc_ipv6`.",
        ALLOWED, default="host"),
    Key("path", "The path of the request, which may have a query.", ALLOWED, default="required for `http`"),
    Key("protocol", "`http` or `https`.", ALLOWED),
    Key("method", "The HTTP method.", ALLOWED),
    Key("body", "The body of the request.", ALLOWED),
    Key("interval", "The time between two checks; at least 1s.", ALLOWED, default="required"),
    Key("timeout", "The response timeout; at least 1s.", ALLOWED, default="required"),
    Key("start_interval", "The time between two checks until the first success; at least 1s.",
        ALLOWED, default="`interval`", own=True),
    Key("start_period", "How long `start_interval` applies at most.", ALLOWED, own=True),
    Key("tls_skip_verify", "Accept any certificate.", ALLOWED),
    Key("tls_server_name", "The name to ask for, and to expect in the certificate.", ALLOWED, default="the address"),
    Key("expose", "Check a service of the mesh from inside its allocation, at its own port.", ALLOWED),
    Key("grpc_service", "The service about which a `grpc` check asks.", ALLOWED, default="the whole server"),
    Key("grpc_use_tls", "Make a `grpc` check over TLS.", ALLOWED),
    Key("command", "The program that a `script` check runs inside the task.", ALLOWED, default="required for `script`"),
    Key("args", "The arguments of `command`.", ALLOWED),
    Key("from_image", "Instead of a `command`, use the result of the image's HEALTHCHECK.", ALLOWED, own=True),
    Key("task", "The task in which a `script` check runs.", ALLOWED, field="task_name", default="the service's"),
    Key("on_update",
        "With `ignore_warnings`, warnings do not block a deployment; with `ignore`, failures do not either.",
        ALLOWED, default="the service's"),
    Key("success_before_passing", "How many successes in a row make the check pass; with 0, the first one does.",
        ALLOWED),
    Key("failures_before_critical", "How many failures in a row make the check fail; with 0, the first one does.",
        ALLOWED),
    Child("header", None, ALLOWED, doc="HTTP headers of the request; each value is a string or a list of strings."),
    Child("check_restart", CHECK_RESTART),
    match=("name", "command"),
)
ROUTE = job_block("route", Route, IN_PLACE,
    "Makes the ingress nodes send the HTTP requests for a host name to the healthy instances of the service.",
    Key("host", "The host name.", LIMITED),
    Key("path", "Only the requests for this path and those below it. The longest path wins.", ALLOWED),
    Key("strip_path", "Remove `path` from each request, and pass it in `X-Forwarded-Prefix`.", ALLOWED),
    Key("tls",
        "The certificate: `acme`, `cluster`, or the path of a variable with the items `certificate` and `key`. "
        "`none` serves plain HTTP.", ALLOWED),
    Key("protocol", "How the service is spoken to: `http`, or `h2c` for HTTP/2 and gRPC.", ALLOWED),
    Key("allow", "Serve only clients in these networks.", ALLOWED, default="all"),
    Key("basic_auth", "Require a password: the path of a variable whose items are users and passwords.", ALLOWED),
    Key("public", "Confirm that everybody may request a route that has had `allow` or `basic_auth`.", ALLOWED),
    Key("redirect_from", "Other host names, which redirect to `host`.", LIMITED),
    Key("canary_percent", "The share of the requests that canaries get until they are promoted.", ALLOWED),
    Key("sticky", "Send a client's requests to the same instance, by a `cookie` or by its `address`.", ALLOWED),
    Key("redirect_http", "Redirect HTTP to HTTPS. Otherwise both are served.", ALLOWED),
    Key("response_timeout",
        "How long a request waits for the headers of its response. After that it gets a 504, and counts as failed.",
        ALLOWED, default="none"),
    Key("max_error_percent", "The share of failed requests from which on the route has an alert.", ALLOWED),
    Key("error_statuses", "Statuses that count as failed besides those from 500, such as `403` or `4xx`.", ALLOWED),
    Key("max_latency", "A request counts as failed if the headers of its response take longer.", ALLOWED,
        default="none"),
    Key("probe", "Let the ingress nodes ask new and silent instances for a response.", ALLOWED),
    match=("host", "path"),
)
SERVICE = job_block("service", Service, IN_PLACE,
    "Registers an address and a port under a name, by which other programs discover them.",
    Key("name", "The name: 1 to 63 letters, digits and dashes.", LIMITED, default="JOB-GROUP[-TASK]"),
    Key("port", "A port label of the group, or a number.", LIMITED, field="port_label"),
    Key("provider",
        "`consul` or `nomad`. Every service is registered in encamp's own catalog; with `nomad`, it is left out of "
        "the `.consul` names and of Consul's API.", ALLOWED, default="none"),
    Key("nomad_only", "", ALLOWED, hidden=True, own=True),
    Key("tags", "Strings that clients can filter by.", ALLOWED),
    Key("canary_tags", "The tags of canaries until they are promoted.", ALLOWED, default="`tags`"),
    Key("alias", "A second name, which resolves as long as no other job of the namespace registers it.",
        LIMITED, own=True),
    Key("alias_tags", "The tags under the second name.", ALLOWED, own=True),
    Key("address", "Another address to register.", LIMITED, default="the node's"),
    Key("address_mode",
        "`auto` and `host` register the node's address, `driver` the container's, and `alloc` or `alloc_ipv6` the "
        "allocation's own.", ALLOWED),
    Key("on_update", "The default for its checks; with `ignore`, their failures do not block a deployment.",
        ALLOWED, field="", default='`"require_healthy"`', api="OnUpdate"),
    Key("task", "The task in which its `script` checks run.",
        ALLOWED, field="", default="the enclosing or only task", api="TaskName"),
    Child("connect", CONNECT), Child("check", CHECK), Child("route", ROUTE, own=True),
    Child("check_restart", CHECK_RESTART, field="", api="CheckRestart"),
    Child("meta", None, ALLOWED, doc="Key-value pairs that are registered with the service."),
    Child("canary_meta", None, ALLOWED, doc="The `meta` of canaries until they are promoted."),
    match=("name", "provider"),
)
CONSUL = job_block("consul", None, IN_PLACE,
    "Is accepted for job files that were written for Consul, and has no effect.",
)

# Storage

EPHEMERAL_DISK = job_block("ephemeral_disk", EphemeralDisk, DESTRUCTIVE, "The allocation's own directory on the node.",
    Key("size", "The disk space in MB that the scheduler reserves. It is no hard limit.", ALLOWED),
    Key("sticky", "Prefer the same node for a replacement, which then keeps the data.", ALLOWED),
    Key("migrate", "Also copy the data to a replacement on another node.", ALLOWED),
)
MOUNT_OPTIONS = job_block("mount_options", MountOptions, DESTRUCTIVE, "How tasks mount the volume.",
    Key("mount_flags", "Flags of mount(8), such as `noexec`. They replace those of a CSI volume.", ALLOWED),
    Key("fs_type", "The file system of a CSI volume.", ALLOWED, default="the volume's"),
)
VOLUME = job_block("volume", VolumeRequest, DESTRUCTIVE,
    "A volume that the group needs. Only nodes that can mount it are used.",
    Key("type", "`host` or `csi`. If no CSI volume has the name, `csi` uses the host volume of that name.", ALLOWED),
    Key("source", "The name of the host volume, or the id of the CSI volume.", LIMITED, default="required"),
    Key("read_only", "Allow tasks to read it only.", ALLOWED),
    Key("per_alloc", "Give each allocation its own volume, named `SOURCE[INDEX]`. Not in system jobs.", ALLOWED),
    Key("sticky", "Give a replacement the same dynamic volume. With `false`, any volume of that name will do.",
        ALLOWED, default="the same volume, unless `read_only`"),
    Key("interchangeable", "", ALLOWED, update=IN_PLACE, hidden=True, own=True),
    Key("access_mode",
        "What a dynamic volume must allow: `single-node-reader-only`, `single-node-writer`, "
        "`single-node-single-writer` or `single-node-multi-writer`. For a CSI volume: one of the first two, "
        "`multi-node-reader-only`, `multi-node-single-writer` or `multi-node-multi-writer`.",
        ALLOWED, default="by `read_only`"),
    Key("attachment_mode", "What a dynamic volume must be: `file-system` or `block-device`.",
        ALLOWED, default="file-system"),
    Child("mount_options", MOUNT_OPTIONS),
    label="name",
)
VOLUME_MOUNT = job_block("volume_mount", VolumeMount, DESTRUCTIVE, "Mounts a volume of the group in the task.",
    Key("volume", "The label of the group's `volume` block.", ALLOWED),
    Key("destination", "The path inside the task.", ALLOWED),
    Key("read_only", "Mount it read-only.", ALLOWED),
    Key("populate", "Fill an empty volume with what the container's image has at `destination`.", ALLOWED, own=True),
    Key("subpath", "Mount only this file or folder of the volume in a container. A missing one becomes a folder.",
        Refused("subpaths of volumes", _WRITABLE_PATH), own=True),
    Key("seed", "A file or folder in `local/` that each allocation merges into `data` in a dynamic volume. What "
        "a task has changed stays. It needs the `subpath` `data`, or one below that.",
        Refused("seeds of volumes", _WRITABLE_PATH), own=True),
    Key("selinux_label", "Let the engine relabel the volume: `z` for all containers, or `Z` for only this one.",
        Refused("SELinux labels"), default="`z` for a volume that encamp has created"),
    Key("propagation_mode", "How later mounts propagate: `private`, `host-to-task` or `bidirectional`.", LIMITED),
    match=("destination",),
)
CSI_PLUGIN = job_block("csi_plugin", CSIPluginConfig, DESTRUCTIVE,
    "Makes the task a storage plugin. A container needs the agent's `allow_privileged`.",
    Key("id", "The name by which volumes refer to the plugin.", NO_CSI_PLUGINS, default="required"),
    Key("type", "`node` mounts volumes, `controller` creates and attaches them, and `monolith` does both.",
        NO_CSI_PLUGINS, default="required"),
    Key("mount_dir", "The directory in which the plugin creates its socket `csi.sock`.", NO_CSI_PLUGINS),
    Key("stage_publish_base_dir", "The directory below which the plugin mounts volumes.", NO_CSI_PLUGINS),
    Key("health_timeout", "Restart the task if the plugin is not ready after this time.", NO_CSI_PLUGINS),
)

# The files and secrets of a task

CHANGE_SCRIPT = job_block("change_script", ChangeScript, DESTRUCTIVE,
    'The command for `change_mode = "script"`. It runs inside the task.',
    Key("command", "The program.", ALLOWED, default="required"),
    Key("args", "Its arguments.", ALLOWED),
    Key("timeout", "How long it may run.", ALLOWED),
    Key("fail_on_error", "Restart the task if the command fails.", ALLOWED),
    Key("run_on_first_render", "Also run it when the task has started.", ALLOWED),
)
WAIT = job_block("wait", TemplateWait, DESTRUCTIVE,
    "Debounces rendering. Without the block, `min` is 1s and `max` is 10s.",
    Key("min", "Render only after the data has not changed for this long.", ALLOWED, default="none"),
    Key("max", "Render after this long at the latest, even if the data keeps changing.",
        ALLOWED, default="4 times `min`"),
)
TEMPLATE = job_block("template", Template, DESTRUCTIVE,
    "A file that the node renders from variables, services and the task's environment, and keeps up to date.",
    Key("data", "The text of the template. Either `data` or `source` is required.", ALLOWED, api="EmbeddedTmpl"),
    Key("source", "The path of a file with the template, relative to the task's directory.", ALLOWED, api="SourcePath"),
    Key("destination", "The path of the rendered file, relative to the task's directory.",
        ALLOWED, default="required", api="DestPath"),
    Key("change_mode", "What happens when the file changes: `restart`, `signal`, `script` or `noop`.", ALLOWED),
    Key("change_signal", 'The signal for `change_mode = "signal"`.', ALLOWED, default="SIGHUP"),
    Key("env", "Read the file as `NAME=VALUE` lines, and add them to the task's environment.", ALLOWED, api="Envvars"),
    Key("perms", "The file's mode in octal. In `secrets/` the default is 0600 if the node knows the task's user.",
        ALLOWED),
    Key("uid", "The file's owner.", LIMITED, default="the task's user", api="Uid"),
    Key("gid", "The file's group.", LIMITED, default="the task's group", api="Gid"),
    Key("splay", "The longest random delay before `change_mode` is applied.", ALLOWED),
    Key("left_delimiter", "The text that opens an action.", ALLOWED, api="LeftDelim"),
    Key("right_delimiter", "The text that closes an action.", ALLOWED, api="RightDelim"),
    Key("once", "Render before each start, but do not watch for changes.", ALLOWED),
    Key("directory", "Create a directory below `local`, with `perms`, `uid` and `gid`, instead of a file.",
        ALLOWED, own=True),
    Key("encrypted", "The servers keep the file's content encrypted. Only a run of a Compose file sends it.",
        ALLOWED, own=True),
    Key("secret", "With `encrypted`: the name of the Compose secret that the file has.", ALLOWED, own=True),
    Key("value_id", "", ALLOWED, hidden=True),
    Key("rolling", "Restart only as many allocations at a time as the group's `update` block allows.",
        ALLOWED, update=IN_PLACE, own=True),
    Key("error_on_missing_key", "Treat a missing key of a map as an error.", ALLOWED, api="ErrMissingKey"),
    Child("change_script", CHANGE_SCRIPT), Child("wait", WAIT),
    match=("destination",),
)
ARTIFACT = job_block("artifact", Artifact, DESTRUCTIVE,
    "A file, archive, git repository or uploaded folder that the node downloads before the task starts.",
    Key("source", "The URL, or a folder that the command uploads: `./PATH`, relative to the job file.",
        LIMITED, default="required", api="GetterSource"),
    Key("upload", "", ALLOWED, hidden=True, own=True),
    Key("destination", "Where it is saved, relative to the task's directory.",
        ALLOWED, default="local/", api="RelativeDest"),
    Key("mode", "With `any` and `dir` the destination is a directory; with `file` it is the file itself.",
        ALLOWED, api="GetterMode"),
    Key("chown", "Give the files to the task's `user`.", ALLOWED),
    Key("insecure", "Accept any TLS certificate and any ssh host key.", LIMITED, api="GetterInsecure"),
    Child("options", None, ALLOWED, api="GetterOptions",
        doc="`checksum`, `archive`, `filename` and `external_links`; for git also `ref`, `depth` and `sshkey`."),
    Child("headers", None, ALLOWED, doc="HTTP headers of the request.", api="GetterHeaders"),
)
SECRET_CONFIG = job_block("config", SecretConfig, DESTRUCTIVE, "Where a secret is read.",
    Key("namespace",
        "The namespace of the variable. For another one, a policy attached to the job must allow reading it.",
        ALLOWED, default="that of the job"),
    Key("engine", 'For the provider `vault`: `"kv_v2"` if the secret is in a mount of version 2.', ALLOWED),
)
SECRET = job_block("secret", Secret, DESTRUCTIVE,
    "Reads a variable, whose items `config` and `env` can use as `${secret.NAME.KEY}`. In a job or group it applies "
    "to all tasks.",
    Key("provider", "`nomad` for encamp's own variables, or `vault` with a `vault` block.", ALLOWED),
    Key("path", "The path of the variable or secret.", ALLOWED, default="required"),
    Child("config", SECRET_CONFIG),
    label="name",
)
VAULT = job_block("vault", Vault, DESTRUCTIVE,
    "Lets templates read secrets and get certificates, from encamp itself or from a real Vault; see `encamp help "
    "vault`. In a job or group it applies to all tasks that have no block of their own.",
    Key("role", "The role with which the task logs in. Without Vault, the grants for this name apply.",
        ALLOWED, default="the agent's, or Vault's default"),
    Key("policies", "Without Vault, the grants for these names apply. A real Vault ignores them.", ALLOWED),
    Key("namespace", "The namespace in Vault.", ALLOWED, default="the agent's"),
    Key("cluster", "The `name` of the agent's `vault` block.", ALLOWED),
    Key("env", "Pass the token as `VAULT_TOKEN`.", ALLOWED),
    Key("disable_file", "Do not write the token to `secrets/vault_token`.", ALLOWED),
    Key("change_mode",
        "What happens when the task gets a new token: `restart`, `signal` or `noop`. A renewal keeps the token.",
        ALLOWED),
    Key("change_signal", 'The signal for `change_mode = "signal"`.', ALLOWED, default="SIGHUP"),
    Key("allow_token_expiration", "Never renew the token, for tasks that need it only to start.", ALLOWED),
)
IDENTITY = job_block("identity", Identity, DESTRUCTIVE,
    "A signed token (JWT) with which the task proves its identity to other programs.",
    Key("name", "Distinguishes the identities of a task.", ALLOWED),
    Key("aud", "The audiences of the token.", ALLOWED, default="nomadproject.io for `default`", api="Audience"),
    Key("env", "Pass the token as `NOMAD_TOKEN`, or as `NOMAD_TOKEN_<name>`.", ALLOWED),
    Key("file", "Write the token to a file.", ALLOWED),
    Key("filepath", "The path of that file, relative to the task's directory.",
        ALLOWED, default="`secrets/nomad_token`, `secrets/nomad_NAME.jwt`"),
    Key("ttl", "The token's lifetime. The node renews it in time.", ALLOWED, default="never expires"),
    Key("change_mode", "What happens when the token is renewed: `noop`, `restart` or `signal`.", ALLOWED),
    Key("change_signal", 'The signal for `change_mode = "signal"`.', ALLOWED, default="SIGHUP"),
)
DISPATCH_PAYLOAD = job_block("dispatch_payload", DispatchPayload, DESTRUCTIVE,
    "Writes the payload of a dispatched job to a file.",
    Key("file", "The file's path inside the task's `local` directory.", ALLOWED),
)

# Tasks

ACTION = job_block("action", Action, IN_PLACE, "A named command that users run in the task with `encamp job action`.",
    Key("command", "The program.", ALLOWED, default="required"),
    Key("args", "Its arguments.", ALLOWED),
    label="name",
)
PRE_STOP = job_block("pre_stop", PreStop, IN_PLACE,
    "A command that runs inside the task after `shutdown_delay` and before `kill_signal`.",
    Key("command", "The program.", ALLOWED, default="required"),
    Key("args", "Its arguments.", ALLOWED),
    Key("timeout", "How long it may run; the node limits it like `kill_timeout`.", ALLOWED),
)
LOGS = job_block("logs", LogRotation, IN_PLACE, "How much of the task's output the node keeps.",
    Key("max_files", "How many files are kept of standard output, and of standard error.", ALLOWED),
    Key("max_file_size", "The size of each file in MB.", ALLOWED),
    Key("disabled", "Discard the output.", ALLOWED, update=DESTRUCTIVE),
    Key("rate_limit", 'The most bytes per second, such as `"512KB"`; 0 means no limit.', ALLOWED, own=True),
    Key("quote",
        "Add the last lines of standard error to the event of a failure. Turn it off if the task may print secrets.",
        ALLOWED, own=True),
)
LIFECYCLE = job_block("lifecycle", Lifecycle, DESTRUCTIVE, "Runs the task before or after the main tasks.",
    Key("hook", "`prestart`, `poststart` or `poststop`.", ALLOWED),
    Key("wait_for_checks", "A poststart task starts when the checks of the group and of its main tasks pass.",
        ALLOWED, own=True),
    Key("sidecar", "Keep the task running for as long as the main tasks run.", ALLOWED),
)
DEVICE = job_block("device", DeviceRequest, DESTRUCTIVE,
    "Devices that the task needs. The label is `TYPE`, `VENDOR/TYPE` or `VENDOR/TYPE/MODEL`.",
    Key("count", "How many devices of one model.", ALLOWED),
    Child("constraint", CONSTRAINT, update=DESTRUCTIVE),
    Child("affinity", AFFINITY, field="affinities", update=DESTRUCTIVE),
    label="name",
)
RESOURCES = job_block("resources", Resources, DESTRUCTIVE, "What the scheduler reserves for the task.",
    Key("cpu", "CPU time in MHz.", ALLOWED),
    Key("cores", "Whole cores that are reserved for the task, instead of `cpu`.", ALLOWED, default="none"),
    Key("memory", "Memory in MB. It is also the limit, unless `memory_max` is set.", ALLOWED),
    Key("memory_max", "A higher memory limit in MB, which the scheduler does not reserve; -1 means no limit.",
        LIMITED, default="`memory`"),
    Child("network", TASK_NETWORK, field="", api="Networks", many=True), Child("device", DEVICE, LIMITED),
)
IMAGE_PIN = job_block("image_pin", ImagePin, CONDITIONAL, "",
    *(Key(field, "", ALLOWED, hidden=True) for field in ImagePin.__struct_fields__),
)
MIGRATION_BASIS = job_block("migration_basis", MigrationBasis, DESTRUCTIVE, "",
    *(Key(field, "", ALLOWED, hidden=True) for field in MigrationBasis.__struct_fields__),
)
ENV_FILE = job_block("env_file", EnvFile, IN_PLACE, "",
    *(Key(field, "", ALLOWED, hidden=True) for field in EnvFile.__struct_fields__),
)
TASK_VARIABLES = job_block("variables", TaskVariables, IN_PLACE, "",
    *(Key(field, "", ALLOWED, hidden=True) for field in TaskVariables.__struct_fields__ if field != "env_files"),
    Child("env_file", ENV_FILE, hidden=True),
)
WORKSPACE = job_block("workspace", Workspace, DESTRUCTIVE,
    "In a batch job, an uploaded folder that the task sees at `/work`, read-only; see `encamp help batch`.",
    Key("source", "The folder, relative to the job file. The command uploads it, without what git ignores.", ALLOWED),
    Key("upload", "", ALLOWED, hidden=True),
    Key("include", "Patterns of files or folders to upload although git ignores them.", ALLOWED),
    Key("output", "A writable folder in it. The servers keep what a successful task has written there.",
        ALLOWED, default="none"),
    Key("virtualenv", "With the driver `exec`, build the Python environment that the folder declares.", ALLOWED),
)
TASK = job_block("task", Task, DESTRUCTIVE, "One program. Directly inside a job, it gets a group of its own name.",
    Key("driver", "The driver that runs it: `docker`, `podman`, `exec`, `raw_exec`, `java`, or a plugin.", LIMITED),
    Key("user", "The user that runs it.", LIMITED, default="depends on the driver"),
    Key("leader", "Stop the other tasks of the allocation when this one exits.", ALLOWED),
    Key("kill_timeout", "The time between `kill_signal` and SIGKILL; the node's `max_kill_timeout` limits it.",
        ALLOWED, update=IN_PLACE),
    Key("full_kill_timeout",
        "Lift the limit of 30s on nodes that set no `max_kill_timeout`, unless the namespace is restricted.",
        ALLOWED, update=IN_PLACE, own=True),
    Key("kill_signal", "The signal that asks the task to stop.",
        ALLOWED, default="depends on the driver", update=IN_PLACE),
    Key("shutdown_delay", "The time between deregistering the task's services and stopping it.",
        ALLOWED, update=IN_PLACE),
    Key("fail_on_oom",
        "Stop and fail the task when any of its processes is killed for lack of memory, even if it exits with 0.",
        ALLOWED, default="true for batch tasks, migrations and scheduled runs", own=True),
    Key("tolerates_oom", "", ALLOWED, update=IN_PLACE, hidden=True, own=True),
    Key("encrypted_env",
        "Environment variables whose values a Compose file has stored encrypted. A job file keeps those that it lists.",
        ALLOWED, own=True),
    Key("recipes",
        "How names in `encrypted_env` are made from the job's encrypted variables, in the syntax of Compose.",
        ALLOWED, own=True),
    Key("encrypted_ids", "", ALLOWED, hidden=True),
    Key("overridden_ids", "", ALLOWED, hidden=True, update=IN_PLACE),
    Key("port_labels", "", ALLOWED, hidden=True),
    Child("config", None, LIMITED, doc="The settings of the driver; see `encamp help driver-config`."),
    Child("env", None, ALLOWED, doc="Environment variables of the task."),
    Child("meta", None, ALLOWED, update=CONDITIONAL,
        doc="Values that the task gets as `NOMAD_META_<key>`. They override those of the group and job."),
    Child("resources", RESOURCES), Child("constraint", CONSTRAINT), Child("affinity", AFFINITY, field="affinities"),
    Child("volume_mount", VOLUME_MOUNT), Child("restart", RESTART, field="restart_policy"),
    Child("logs", LOGS, field="log_config"), Child("lifecycle", LIFECYCLE), Child("dispatch_payload", DISPATCH_PAYLOAD),
    Child("service", SERVICE, update=CONDITIONAL),
    Child("csi_plugin", CSI_PLUGIN, NO_CSI_PLUGINS, field="csi_plugin_config"), Child("artifact", ARTIFACT),
    Child("template", TEMPLATE), Child("secret", SECRET), Child("action", ACTION),
    Child("pre_stop", PRE_STOP, own=True), Child("image_pin", IMAGE_PIN, own=True, hidden=True, update=CONDITIONAL),
    Child("migration_basis", MIGRATION_BASIS, own=True, hidden=True), Child("workspace", WORKSPACE, own=True),
    Child("variables", TASK_VARIABLES, own=True, hidden=True),
    Child("consul", CONSUL, field="", api="Consul"), Child("vault", VAULT),
    Child("identity", IDENTITY, field="identities", aliases=("Identity",)),
    Child("scaling", TASK_SCALING, field="scaling_policies"),
    label="name",
)

# Groups and jobs

SCHEDULE = job_block("schedule", Schedule, IN_PLACE,
    "In a service job, the group has no instances, but runs to completion on a cron schedule.",
    Key("cron", "The cron expression.", ALLOWED, default="required"),
    Key("time_zone", "The IANA time zone of the expression.", ALLOWED),
)
POSTGRES = job_block("postgres", Postgres, DESTRUCTIVE,
    "The group's main task is a PostgreSQL server, which gets standbys and fails over.",
    Key("standby", "How many standbys it has, each on a node of its own. It may be 0.", ALLOWED, default="required"),
    Key("strict", "While no standby follows, commits wait.", ALLOWED),
)
GROUP = job_block("group", TaskGroup, IN_PLACE,
    "Tasks that run together on one node. Each copy of the group is an allocation.",
    Key("count", "How many allocations run.", ALLOWED),
    Key("shutdown_delay", "The time between deregistering the group's services and stopping its tasks.", ALLOWED),
    Key("max_run_duration", "In a batch job or with a `schedule`, an allocation fails when it has run for this long.",
        ALLOWED, default="no limit"),
    Key("max_running", "In a batch job, how many allocations run at a time; 0 means all.", ALLOWED, own=True),
    Key("inputs", "In a batch job, one allocation runs for each of these texts, and gets it as `ENCAMP_INPUT`.",
        ALLOWED, update=DESTRUCTIVE, own=True),
    Key("once", "In a service job, the group runs to completion, and again only when it changes.",
        ALLOWED, update=DESTRUCTIVE, own=True),
    Key("sticky_node", "Keep each allocation index on its first node.", ALLOWED, update=IN_PLACE, own=True,
        default="true in a service whose containers write to local host paths or named volumes"),
    Key("leaves_host_paths", "", ALLOWED, update=IN_PLACE, hidden=True, own=True),
    Key("keep_anonymous_volumes",
        "Keep the anonymous volumes of containers, also those that images declare, in the dynamic volume "
        "`JOB.GROUP.anonymous`.", ALLOWED, update=IN_PLACE, own=True),
    Key("may_complete",
        "In a service job, an allocation whose tasks exit with 0 is complete. Submitting the job starts the group's "
        "terminated allocations again.", ALLOWED, own=True),
    Key("max_client_disconnect", "The older form of `disconnect.lost_after`.",
        ALLOWED, field="", kind="duration", api="MaxClientDisconnect"),
    Key("stop_after_client_disconnect", "The older form of `disconnect.stop_on_client_after`.",
        ALLOWED, field="", kind="duration", api="StopAfterClientDisconnect"),
    Child("constraint", CONSTRAINT), Child("affinity", AFFINITY, field="affinities"), Child("spread", SPREAD),
    Child("task", TASK, update=CONDITIONAL), Child("volume", VOLUME), Child("network", NETWORK),
    Child("restart", RESTART, field="restart_policy"), Child("reschedule", RESCHEDULE, field="reschedule_policy"),
    Child("update", UPDATE), Child("migrate", MIGRATE, aliases=("MigrateStrategy",)),
    Child("depends_on", DEPENDS_ON, own=True), Child("disconnect", DISCONNECT), Child("scaling", SCALING),
    Child("ephemeral_disk", EPHEMERAL_DISK), Child("secret", SECRET, field="", many=True, labels=1),
    Child("service", SERVICE, update=CONDITIONAL), Child("consul", CONSUL, field="", api="Consul"),
    Child("vault", VAULT, field=""), Child("schedule", SCHEDULE, own=True),
    Child("postgres", POSTGRES, own=True),
    Child("meta", None, ALLOWED, update=CONDITIONAL,
        doc="Values that the group's tasks get as `NOMAD_META_<key>`. They override those of the job."),
    label="name",
)
PERIODIC = job_block("periodic", PeriodicConfig, IN_PLACE, "Launches a batch job on a cron schedule.",
    Key("cron", "One cron expression; the older form of `crons`.", ALLOWED, field="", api="Spec"),
    Key("crons", "Cron expressions; the job is launched whenever one of them matches.",
        ALLOWED, field="specs", default="required"),
    Key("enabled", "With false, nothing is launched.", ALLOWED),
    Key("prohibit_overlap", "Skip a launch while the previous one still runs.", ALLOWED),
    Key("time_zone", "The IANA time zone of the expressions.", ALLOWED),
    Key("missed",
        "What happens to launches that were missed: `once` launches the latest, `all` each of them, and `skip` none.",
        ALLOWED, own=True),
)
PARAMETERIZED = job_block("parameterized", ParameterizedConfig, IN_PLACE,
    "Makes a batch job a template that `encamp job dispatch` launches.",
    Key("payload", "Whether a dispatch has a payload: `optional`, `required` or `forbidden`.", ALLOWED),
    Key("meta_required", "The `meta` keys that a dispatch must set.", ALLOWED),
    Key("meta_optional", "The `meta` keys that a dispatch may set.", ALLOWED),
)
STRATEGY = job_block("strategy", MultiregionStrategy, IN_PLACE, "How a new version moves through the regions.",
    Key("max_parallel", "How many regions deploy at a time; 0 means all.", ALLOWED),
    Key("on_failure", "`fail_all` fails every region, and `fail_local` lets the others continue.",
        ALLOWED, default="this region and those after it fail"),
)
REGION = job_block("region", MultiregionRegion, IN_PLACE, "A region that runs the job. Its label is the region's name.",
    Key("count", "The count of the groups that have `count = 0`.", ALLOWED),
    Key("datacenters", "The datacenters in this region.", ALLOWED, default="the job's"),
    Key("node_pool", "The node pool in this region.", ALLOWED, default="the job's"),
    Child("meta", None, ALLOWED, doc="Values that are added to the job's `meta` in this region."),
    label="name",
)
MULTIREGION = job_block("multiregion", Multiregion, IN_PLACE,
    "Runs the job in several regions, in this order; see `encamp help multiregion`.",
    Child("strategy", STRATEGY), Child("region", REGION, title="Regions"),
)
LINK = job_block("link", JobLink, IN_PLACE, "A link that is shown with the job.",
    Key("label", "The link's text.", ALLOWED),
    Key("url", "Its address.", ALLOWED),
)
UI = job_block("ui", JobUI, IN_PLACE, "What `encamp job status` and the terminal UI show about the job.",
    Key("description", "A description of at most 1,000 characters.", ALLOWED),
    Child("link", LINK),
)
JOB = job_block("job", Job, IN_PLACE, "The outermost block. Its label is the job's id.",
    Key("region", "The region in which the job runs.", ALLOWED, default="the server's"),
    Key("namespace", "The namespace that the job belongs to.", ALLOWED),
    Key("id", "The job's id, which is unique in its namespace.", ALLOWED, default="the label"),
    Key("name", "The job's display name.", ALLOWED, default="the label"),
    Key("type", "`service`, `batch`, `system` or `sysbatch`; see `encamp help job-types`.", ALLOWED),
    Key("priority",
        "From 1 to 100. Higher priorities are scheduled first, and may preempt jobs that are lower by at least 10. "
        "A priority reserves no room.",
        LIMITED),
    Key("all_at_once", "Apply a plan completely or not at all when it conflicts with another one.", ALLOWED),
    Key("colocate", "Place all allocations of the job on one node.", ALLOWED, update=CONDITIONAL, own=True),
    Key("datacenters", "The datacenters whose nodes may be used; `*` is a wildcard.", ALLOWED),
    Key("node_pool", "The pool whose nodes may be used; `all` means every node. A namespace can have another default.",
        ALLOWED),
    Key("max_running", "In a periodic or parameterized job, how many launches run at a time; 0 means no limit.",
        ALLOWED, own=True),
    Child("ui", UI), Child("secret", SECRET, field="", many=True, labels=1), Child("periodic", PERIODIC),
    Child("parameterized", PARAMETERIZED, field="parameterized_job", title="Parameterized"),
    Child("constraint", CONSTRAINT), Child("affinity", AFFINITY, field="affinities"), Child("spread", SPREAD),
    Child("depends_on", DEPENDS_ON, own=True), Child("multiregion", MULTIREGION),
    Child("group", GROUP, field="task_groups", update=CONDITIONAL),
    Child("task", TASK, field="", many=True, labels=1, within="group"), Child("update", UPDATE),
    Child("migrate", MIGRATE, field="", api="Migrate"), Child("reschedule", RESCHEDULE, field="", api="Reschedule"),
    Child("consul", CONSUL, field=""), Child("vault", VAULT, field=""),
    Child("meta", None, ALLOWED, doc="Values that all tasks get as `NOMAD_META_<key>`.", update=CONDITIONAL),
)
# fmt: on
