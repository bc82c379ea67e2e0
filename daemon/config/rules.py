"""The rules that a configuration must meet before the agent starts. Reads no file and nothing from the machine."""

import ipaddress
import re
from collections.abc import Callable, Iterator
from typing import Any

from daemon.config.consul import check_consul
from daemon.config.http import check_http, http_warnings
from daemon.config.keys import bound, check_keys, reachable, split
from daemon.config.merge import Layers
from daemon.config.settings import (
    HEARTBEAT_MIN_S,
    AgentConfig,
    ArtifactSettings,
    ClientSettings,
    HostNetworkSettings,
    IngressNodeSettings,
    Ports,
    ServerSettings,
    TlsSettings,
)
from daemon.config.tables import LOG
from daemon.fetch.addresses import networks_of
from daemon.jobspec.diagnostics import Diagnostic, error, nearest
from daemon.jobspec.driverconfig import goes_by_record
from daemon.model.networking.addresses import host_port, parse_ip
from daemon.model.networking.private_network import is_endpoint
from daemon.model.scopes import POOL_NAME
from daemon.model.security.login import is_web_url

#: problems of a plugin's settings as (path, message).
PluginCheck = Callable[[str, dict[str, Any]], list[tuple[str, str]]]

_LEVELS = ("TRACE", "DEBUG", "INFO", "WARN", "ERROR", "OFF")
_WORD = re.compile(r"[A-Za-z0-9_-]+")
_BRIDGE = re.compile(r"[a-z][a-z0-9-]{0,10}")
#: a rule for numbers, in the words of its error -> its test, and the settings that it applies to.
_BOUNDS: dict[str, tuple[Callable[[float], bool], str]] = {
    "cannot be negative": (
        lambda value: value >= 0,
        """log_rotate_bytes log_rotate_max_files server.upload_limit_mb server.result_limit_mb server.node_restart_grace
        client.max_kill_timeout client.cpu_total_compute client.memory_total_mb client.disk_total_mb
        client.node_max_allocs client.usage_history_mb client.log_archive_mb client.workspace_cache_mb
        client.artifact.cache_size""",
    ),
    "must be greater than 0": (
        lambda value: value > 0,
        """log_rotate_duration server.job_gc_interval server.job_gc_threshold server.eval_gc_threshold
        server.batch_eval_gc_threshold server.deployment_gc_threshold server.node_gc_threshold client.gc_interval
        client.artifact.http_read_timeout client.artifact.http_max_size client.artifact.git_timeout
        client.artifact.git_file_count_limit client.artifact.decompression_size_limit
        client.artifact.decompression_file_count_limit""",
    ),
    "must be at least 1": (
        lambda value: value >= 1,
        "server.snapshot.retain client.gc_max_allocs client.gc_parallel_destroys",
    ),
    "must be between 50 and 100": (lambda value: 50 <= value <= 100, "server.job_max_priority"),
    "must be between 1 and 512": (lambda value: 1 <= value <= 512, "server.num_schedulers"),
}


class _Judge:
    """Collects errors with the positions of the settings."""

    def __init__(self, layers: Layers) -> None:
        self.layers = layers
        self.found: list[Diagnostic] = []

    def need(self, holds: bool, path: str, message: str, advice: str = "") -> None:
        """Add an error if the condition is false."""
        if not holds:
            self.found.append(error(message, self.layers.place(*path.split(".")), suggestion=advice))


def check_config(config: AgentConfig, layers: Layers, check_plugin: PluginCheck | None) -> list[Diagnostic]:
    """All errors because of which the agent may not start."""
    judge = _Judge(layers)
    need = judge.need
    enabled = config.server.enabled or config.client.enabled
    advice = "use -dev, or server { enabled = true } and client { enabled = true }"
    need(
        enabled, "server.enabled", "neither server nor client is enabled: this agent would do nothing", advice
    )
    for key in ("region", "datacenter"):
        value = getattr(config, key)
        message = f'{key} "{value}" may contain only letters, digits, - and _'
        need(bool(_WORD.fullmatch(value)), key, message)
    blank = any(char.isspace() or not char.isprintable() for char in config.name)
    need(bool(config.name) and not blank, "name", f"name {config.name!r} cannot contain white space")
    _check_paths(config, need)
    _check_bind(config, need)
    judge.found += check_keys(config, layers)
    _check_ports(config, need)
    _check_log(config, need)
    _check_bounds(layers, need)
    check_consul(config.consul, need)
    _check_server(config.server, layers, need)
    _check_client(config.client, need)
    low, high = config.acl.token_min_expiration_ttl_s, config.acl.token_max_expiration_ttl_s
    message = "token_min_expiration_ttl must be positive, and at most token_max_expiration_ttl"
    need(0 < low <= high, "acl", message)
    need(
        config.acl.enabled or not config.acl.require_token,
        "acl.require_token",
        "require_token needs enabled = true",
    )
    if config.client.enabled and not config.server.enabled:
        message = "a node needs the addresses of its servers, unless the agent is also a server"
        need(
            bool(config.client.servers), "client.enabled", message, 'client { servers = ["127.0.0.1:4647"] }'
        )
    if check_plugin is not None:
        for name, settings in config.plugins.items():
            if goes_by_record(name, settings, config.data_dir):
                continue
            for path, message in check_plugin(name, settings):
                where = path.split(".")[0].split("[")[0]
                place = layers.place("plugin", name, "config", where)
                inside = f" {path}" if path else ""
                judge.found.append(error(f'plugin "{name}"{inside}: {message}', place))
    return judge.found


Need = Callable[..., None]


def _check_bounds(layers: Layers, need: Need) -> None:
    for rule, (holds, settings) in _BOUNDS.items():
        for setting in settings.split():
            path = setting.split(".")
            value = layers.get(*path)
            need(value is None or holds(value), setting, f"{path[-1]} {rule}")


def _check_paths(config: AgentConfig, need: Need) -> None:
    if not config.dev:
        message = "data_dir is missing: without -dev, the agent stores its state there"
        need(bool(config.data_dir), "data_dir", message, 'data_dir = "/var/lib/encamp"')
    paths = (
        ("data_dir", config.data_dir),
        ("client.alloc_dir", config.client.alloc_dir),
        ("client.state_dir", config.client.state_dir),
        ("server.snapshot.directory", config.server.snapshot.directory),
    )
    for key, value in paths:
        name = key.rsplit(".", maxsplit=1)[-1]
        need(not value or value.startswith("/"), key, f'{name} "{value}" is not an absolute path')


def _check_bind(config: AgentConfig, need: Need) -> None:
    for key, address in bound(config).items():
        if parse_ip(address) is None:
            advice = 'host names are not resolved; write e.g. "127.0.0.1" or "{{ GetPrivateIP }}"'
            need(False, key, f'{key} "{address}" is not an IP address', advice)
    if parse_ip(config.telemetry.address) is None:
        message = f'telemetry.address "{config.telemetry.address}" is not an IP address'
        need(False, "telemetry.address", message, 'address = "127.0.0.1"')
    check_http(config, need)
    for key in ("http", "rpc", "serf", "serf_wan", "raft"):
        value = getattr(config.advertise, key)
        message = f'"{value}" is not an address at which other agents can reach this agent'
        need(not value or reachable(value), f"advertise.{key}", message, f'{key} = "10.0.0.5"')


def _check_ports(config: AgentConfig, need: Need) -> None:
    seen: dict[int, str] = {}
    for name in ("http", "rpc", "serf", "raft", "serf_wan", "dns"):
        value = getattr(config.ports, name)
        need(0 <= value <= 65535, f"ports.{name}", f"a port must be between 1 and 65535, not {value}")
        # an agent whose default port for other regions or for DNS is in use works without them
        if value and (name not in ("serf_wan", "dns") or value != getattr(Ports(), name)):
            other = seen.get(value, "")
            need(not other, f"ports.{name}", f"port {value} is used for {other} and {name}")
            seen[value] = name


def _check_log(config: AgentConfig, need: Need) -> None:
    log = config.log
    if log.level not in _LEVELS:
        advice = nearest(log.level, _LEVELS) or f"levels: {' '.join(_LEVELS)}"
        need(False, "log_level", f'there is no log level "{log.level}"', advice)
    need(
        log.format in ("text", "json"),
        "log_format",
        f'log_format must be "text" or "json", not "{log.format}"',
    )


def _check_server(server: ServerSettings, layers: Layers, need: Need) -> None:
    said = layers.get("server", "bootstrap_expect")
    if said is not None and said != 0:
        need(
            server.enabled,
            "server.bootstrap_expect",
            "bootstrap_expect is set, but this agent is not a server",
        )
    expect = server.bootstrap_expect
    need(
        0 <= expect <= 9, "server.bootstrap_expect", f"bootstrap_expect must be between 0 and 9, not {expect}"
    )
    message = f"{expect} servers are expected, but retry_join lists no other server"
    advice = 'server_join { retry_join = ["10.0.0.6:4647"] }'
    need(expect <= 1 or bool(server.retry_join), "server.bootstrap_expect", message, advice)
    for key in ("retry_join", "retry_join_wan"):
        for address in getattr(server, key):
            need(reachable(address), f"server.{key}", f'"{address}" is not an address such as 10.0.0.6:4647')
    issuer, message = server.oidc_issuer, "oidc_issuer must be an https or http URL without a query"
    is_valid = not issuer or (is_web_url(issuer) and "?" not in issuer)
    need(is_valid, "server.oidc_issuer", message, 'oidc_issuer = "https://encamp.example.com"')
    snapshot = server.snapshot
    if layers.get("server", "snapshot", "interval") or layers.get("server", "snapshot", "retain"):
        message = "backups need a directory"
        need(bool(snapshot.directory), "server.snapshot", message, 'directory = "/var/backups/encamp"')
    need(snapshot.interval_s >= 1, "server.snapshot.interval", "interval must be at least 1s")


def _is_range(text: str) -> bool:
    try:
        return ipaddress.IPv4Network(text).prefixlen <= 29
    except ValueError:
        return False


def _is_as_large(ipv6: str, ipv4: str) -> bool:
    try:
        return ipaddress.IPv6Network(ipv6).num_addresses >= ipaddress.IPv4Network(ipv4).num_addresses
    except ValueError:
        return False


def _check_client(client: ClientSettings, need: Need) -> None:
    need(client.node_pool != "all", "client.node_pool", 'node_pool cannot be "all": that means every pool')
    name, subnet = client.bridge_network_name, client.bridge_network_subnet
    message = f'"{name}" is not a valid bridge name: use a letter, then up to 10 letters, digits and -, in lowercase'
    need(bool(_BRIDGE.fullmatch(name)), "client.bridge_network_name", message)
    message = f'"{subnet}" is not a range of at least 8 IPv4 addresses'
    need(_is_range(subnet), "client.bridge_network_subnet", message, 'e.g. "172.26.64.0/20"')
    if (wide := client.bridge_network_subnet_ipv6) and _is_range(subnet):
        message = f'"{wide}" is not an IPv6 range with at least as many addresses as {subnet}'
        need(
            _is_as_large(wide, subnet),
            "client.bridge_network_subnet_ipv6",
            message,
            'e.g. "fd00:a110:c8::/80"',
        )
    if endpoint := client.private_network_endpoint:
        host, port = split(endpoint)
        message = f'"{endpoint}" is not an IP address that other machines can reach, with or without a port'
        need(is_endpoint(host_port(host, port or 1)), "client.private_network_endpoint", message)
    folders = [(key, getattr(client, key) or "/") for key in ("host_volumes_dir", "host_volume_plugin_dir")]
    for key, path in (*folders, *(("host_volume_roots", each) for each in client.host_volume_roots)):
        need(path.startswith("/"), f"client.{key}", f'"{path}" in {key} is not an absolute path')
    message = f'node_pool "{client.node_pool}" may contain only letters, digits, - and _'
    need(bool(POOL_NAME.fullmatch(client.node_pool)), "client.node_pool", message)
    low, high = client.min_dynamic_port, client.max_dynamic_port
    need(1 <= low <= 65535, "client.min_dynamic_port", f"a port must be between 1 and 65535, not {low}")
    need(1 <= high <= 65535, "client.max_dynamic_port", f"a port must be between 1 and 65535, not {high}")
    message = f"min_dynamic_port ({low}) must not be greater than max_dynamic_port ({high})"
    need(low <= high, "client.min_dynamic_port", message)
    for key in ("gc_disk_usage_threshold", "gc_inode_usage_threshold"):
        value = getattr(client, key)
        need(0 < value <= 100, f"client.{key}", f"{key} must be a percentage, not {value}")
    for key, value in (
        ("cpu", client.reserved.cpu),
        ("memory", client.reserved.memory_mb),
        ("disk", client.reserved.disk_mb),
    ):
        need(value >= 0, f"client.reserved.{key}", f"reserved {key} cannot be negative")
    for name, volume in client.host_volumes.items():
        where = f"client.host_volume.{name}.path"
        need(bool(volume.path), where, f'host_volume "{name}" needs a path')
        need(
            not volume.path or volume.path.startswith("/"), where, f'"{volume.path}" is not an absolute path'
        )
    if address := client.network_address:
        need(parse_ip(address) is not None, "client.network_address", f'"{address}" is not an IP address')
    for name, network in client.host_networks.items():
        _check_host_network(name, network, need)
    _check_artifact(client.artifact, need)
    _check_ingress(client.ingress, need)
    for address in client.servers:
        host, _, port = address.rpartition(":")
        good = bool(host or port) and (not host or (port.isdigit() and 0 < int(port) < 65536))
        need(good, "client.servers", f'"{address}" is not an address such as 127.0.0.1:4647')


def _check_ingress(ingress: IngressNodeSettings, need: Need) -> None:
    for key in ("http_port", "https_port"):
        need(0 < getattr(ingress, key) < 65536, f"client.ingress.{key}", f"{key} must be between 1 and 65535")
    need(ingress.http_port != ingress.https_port, "client.ingress.https_port", "the two ports must differ")
    need(
        not ingress.address or bool(parse_ip(ingress.address)),
        "client.ingress.address",
        "address must be an IP address",
    )
    need(0 < ingress.uid < 2**31, "client.ingress.uid", "uid must be that of a user other than root")
    for key in ("public_http_port", "public_https_port"):
        need(
            0 <= getattr(ingress, key) < 65536, f"client.ingress.{key}", f"{key} must be between 1 and 65535"
        )
    for key in ("trusted_proxies", "proxy_protocol"):
        for network in getattr(ingress, key):
            fault = _proxy_fault(network)
            need(not fault, f"client.ingress.{key}", f'"{network}" {fault}', f'{key} = ["10.0.0.2"]')


def _proxy_fault(network: str) -> str:
    try:
        parsed = ipaddress.ip_network(network)
    except ValueError:
        return "is not an address or a network such as 10.0.0.0/24"
    if "%" in network:
        return "must not have a zone"
    return "" if parsed.prefixlen else "would let every client forge its address; list only the proxies"


def _check_artifact(artifact: ArtifactSettings, need: Need) -> None:
    for network in artifact.refused_networks:
        try:
            networks_of(network)
        except ValueError:
            message = f'"{network}" is neither a network nor loopback or private'
            need(False, "client.artifact.refused_networks", message, 'refused_networks = ["private"]')


def _check_host_network(name: str, network: HostNetworkSettings, need: Need) -> None:
    where = f"client.host_network.{name}"
    own = 'the host network "default" is the node\'s own address; choose another name'
    need(name != "default", f"{where}.is_set", own)
    given = bool(network.cidr or network.interface)
    need(
        given, f"{where}.is_set", f'host_network "{name}" needs a cidr or an interface', 'cidr = "10.0.0.0/8"'
    )
    try:
        ipaddress.ip_network(network.cidr or "::/0", strict=False)
    except ValueError:
        need(False, f"{where}.cidr", f'"{network.cidr}" is not a range of addresses', 'cidr = "10.0.0.0/8"')


def doubtful(config: AgentConfig, layers: Layers) -> tuple[str, ...]:
    """Warnings about settings that are valid, but probably a mistake."""
    fractions = (
        f"client.{key} = {value:g} is {value:g} percent; for {100 * value:g} percent write {100 * value:g}"
        for key in ("gc_disk_usage_threshold", "gc_inode_usage_threshold")
        if (value := getattr(config.client, key)) < 1
    )
    hasty = (
        f"server.{key} is raised to {HEARTBEAT_MIN_S:g}s; with less, healthy nodes would count as down"
        for key in ("min_heartbeat_ttl", "heartbeat_grace")
        if getattr(config.server, f"{key}_s") < HEARTBEAT_MIN_S
    )
    clouds = (
        '"provider=..." in client.servers has no effect: there is no cloud discovery; list the addresses of the servers'
        for each in config.client.servers
        if "provider=" in each
    )
    return (*http_warnings(config), *fractions, *hasty, *clouds, *_ineffective(config, layers))


def _ineffective(config: AgentConfig, layers: Layers) -> Iterator[str]:
    """Settings that depend on another one. The blocks of a disabled role are fine: machines often share a file."""
    if not config.tls.http and (config.tls.cert_file or config.tls.verify_https_client):
        yield "the tls block has no effect without `http = true`: the API is served in plain HTTP"
    if config.tls.auto_ttl_s != TlsSettings().auto_ttl_s and not config.tls.auto:
        yield "tls.auto_ttl has no effect without `auto = true`"
    for key in () if config.log.file else LOG.keys:
        is_rotation = key.name.startswith("log_rotate_")
        if is_rotation and key.field and getattr(config.log, key.field) != key.initial:
            yield f"{key.name} has no effect without log_file"
    if layers.get("log_json") and layers.get("log_format") != "json":
        yield "log_json has no effect, because log_format is set"
