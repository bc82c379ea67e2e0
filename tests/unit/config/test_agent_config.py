"""Agent configuration: layers, both dialects and JSON, every reason not to start."""

import re
import socket
from pathlib import Path
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.agent.roles import server_config
from daemon.config.load import ConfigErrors, load_config
from daemon.config.merge import parse_ranges
from daemon.config.nomad_keys import SUPPORT
from daemon.config.settings import AgentConfig, HostNetworkSettings, HostVolumeSettings, Reserved, Settings
from daemon.config.tables import AGENT, CLIENT
from tests import ROOT
from tests.support.banks import examples

MINIMAL = 'data_dir = "/var/lib/x"\nserver { enabled = true }\n'

FULL = """
vault {
  enabled = true
  address = "https://vault.example.com:8200"
}
data_dir   = "/var/lib/encamp"
bind_addr  = "127.0.0.2"
key_file   = "/etc/encamp/cluster.key"
name       = "n1"
region     = "eu"
datacenter = "dc7"
log_level  = "warn"
log_json   = true
log_file   = "/var/log/encamp/"
log_rotate_bytes     = 1000000
log_rotate_duration  = "12h"
log_rotate_max_files = 5
addresses {
  rpc  = "10.0.0.7"
  serf = "10.0.0.8"
}
advertise {
  http = "a"
  rpc  = "10.0.0.5:14647"
  serf = "::2"
  serf_wan = "10.0.0.7"
  raft = "[fd00::5]:9"
}
ports {
  http = 1
  rpc  = 2
  serf = 3
  serf_wan = 5
  raft = 4
  dns = 53
}
acl {
  enabled                  = true
  require_token            = true
  token_min_expiration_ttl = "1s"
  token_max_expiration_ttl = "1h"
}
server {
  enabled                 = true
  bootstrap_expect        = 3
  oidc_issuer             = "https://e.test"
  authoritative_region    = "home"
  acl_token_gc_threshold  = "9m"
  server_join {
    retry_join     = ["10.0.0.6"]
    retry_join_wan = ["10.1.0.6"]
  }
  num_schedulers          = 3
  job_gc_interval         = "1m"
  job_gc_threshold        = "2m"
  eval_gc_threshold       = "3m"
  batch_eval_gc_threshold = "4m"
  deployment_gc_threshold = "5m"
  node_gc_threshold       = "6m"
  min_heartbeat_ttl       = "10s"
  heartbeat_grace         = "20s"
  failover_heartbeat_ttl  = "5m"
  node_restart_grace      = "3m"
  jobs_read_all_variables = true
  job_max_priority = 80
  discard_entry = 7
  upload_limit_mb = 512
  result_limit_mb = 256
  snapshot {
    directory = "/srv/backups"
    interval  = "2h"
    retain    = 7
  }
}
client {
  enabled    = true
  servers    = ["127.0.0.1:4647"]
  node_class = "big"
  workspace_cache_mb = 128
  node_pool  = "gpu"
  meta {
    rack = "r1"
    "unique.id" = "7"
  }
  reserved {
    cpu            = 500
    memory         = 256
    disk           = 1024
    reserved_ports = "22,80-82"
    cores          = "0-1"
  }
  host_volume "data" {
    path      = "/srv/data"
    read_only = true
  }
  host_network "public" {
    cidr           = "203.0.113.0/24"
    interface      = "eth1"
    reserved_ports = "22,80-81"
  }
  ingress {
    enabled = true
    address = "10.0.0.1"
    http_port = 81
    https_port = 444
    public_http_port = 80
    public_https_port = 443
    trusted_proxies = ["10.0.0.2"]
    proxy_protocol = ["fd00::/64"]
    caddy = "/opt/caddy"
    uid = 900
  }
  artifact {
    http_read_timeout              = "5m"
    http_max_size                  = "2GB"
    git_timeout                    = "6m"
    git_file_count_limit           = 7
    decompression_size_limit       = "3GB"
    decompression_file_count_limit = 8
    cache_size                     = 0
    allow_loopback                 = true
    refused_networks               = ["private", "192.0.2.0/24"]
  }
  gc_interval              = "30s"
  gc_disk_usage_threshold  = 70.5
  gc_inode_usage_threshold = 60
  gc_max_allocs            = 10
  usage_history_mb         = 50
  log_archive_mb           = 60
  gc_parallel_destroys     = 4
  min_dynamic_port         = 25000
  max_dynamic_port         = 26000
  max_kill_timeout         = "1m"
  node_max_allocs = 9
  disable_remote_exec = true
  cpu_total_compute        = 8000
  memory_total_mb          = 4096
  disk_total_mb            = 100000
  network_interface        = "eth0"
  network_address          = "10.0.0.1"
  bind_wildcard_default_host_network = false
  bridge_network_name         = "tasks"
  bridge_network_subnet       = "10.200.0.0/16"
  bridge_network_hairpin_mode = false
  private_network_endpoint = "203.0.113.7:4651"
  cni_config_dir              = "/etc/cni"
  cni_path                    = "/usr/lib/cni"
  bridge_network_subnet_ipv6  = "fd00::/80"
  serve_dns                   = false
  host_volumes_dir            = "/srv/volumes"
  host_volume_plugin_dir      = "/opt/volume-plugins"
  host_volume_roots           = ["/data"]
  host_env                 = ["JAVA_HOME"]
  plugins_may_replace      = ["docker"]
  alloc_dir                = "/srv/alloc"
  state_dir                = "/srv/state"
}
ui {
  enabled = false
}
http {
  enabled  = false
  address  = "10.0.0.6"
  networks = ["10.0.0.0/8"]
  hosts    = ["encamp.example"]
  origins  = ["https://example.com"]
  behind_tls_proxy = true
  loopback = true
}
http_api_response_headers {
  X-Team = "a"
}
tls {
  cert_file           = "/etc/cert.pem"
  key_file            = "/etc/key.pem"
  ca_file             = "/etc/ca.pem"
  verify_https_client = true
  tls_min_version     = "tls13"
  tls_cipher_suites   = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
}
audit {
  enabled = true
  sink "file" {
    path               = "/var/log/audit.log"
    delivery_guarantee = "best-effort"
    mode               = "0640"
    rotate_bytes       = 1000
    rotate_duration    = "1h"
    rotate_max_files   = 3
  }
  filter "all" {
    endpoints  = ["*"]
    stages     = ["*"]
    operations = ["*"]
  }
}
consul { serve = true }
telemetry {
  prometheus_metrics         = true
  address                    = "10.0.0.5"
  publish_allocation_metrics = false
  require_token = true
  max_jobs = 5
  default_to_json = true
}
plugin "docker" {
  config {
    allow_privileged = true
    gc { image_delay = "10m" }
  }
}
"""


def load(text: str = "", *, tmp_path: Path, name: str = "c.hcl", **options: Any) -> AgentConfig:
    path = tmp_path / name
    path.write_text(text)
    return load_config([path], **options)


def errors_of(text: str, *, tmp_path: Path, **options: Any) -> str:
    with pytest.raises(ConfigErrors) as caught:
        load(text, tmp_path=tmp_path, **options)
    return str(caught.value)


def test_what_isolated_tasks_see_is_a_setting_of_their_drivers(tmp_path: Path) -> None:
    text = """data_dir = "/d"
server { enabled = true }
client {
  enabled = true
  chroot_env {
    "/usr" = "%s"
  }
}
"""
    shown = {"chroot_env": {"/usr": "/usr"}}
    assert load(text % "/usr", tmp_path=tmp_path).plugins == {"exec": shown, "java": shown}
    assert "/usr" in errors_of(text % "usr", tmp_path=tmp_path)


def test_a_share_where_a_percentage_is_meant_is_doubted(tmp_path: Path) -> None:
    file = tmp_path / "a.hcl"
    file.write_text(MINIMAL + "client { gc_disk_usage_threshold = 0.8 }")
    config = load_config([file])
    assert config.client.gc_disk_usage_threshold == 0.8
    assert config.warnings == (
        "client.gc_disk_usage_threshold = 0.8 is 0.8 percent; for 80 percent write 80",
    )


def test_dev_needs_no_file() -> None:
    config = load_config([], dev=True)
    assert (config.dev, config.server.enabled, config.client.enabled) == (True, True, True)
    assert config.log.level == "DEBUG"
    assert config.plugins == {"raw_exec": {"enabled": True}}
    assert config.client.gc_interval_s == 600
    assert config.client.gc_disk_usage_threshold == config.client.gc_inode_usage_threshold == 99
    assert config.name == socket.gethostname()
    assert config.server.num_schedulers >= 1


def test_defaults_outside_dev(tmp_path: Path) -> None:
    config = load(MINIMAL, tmp_path=tmp_path)
    assert config.bind_addr == "127.0.0.1"
    assert (config.ports.http, config.ports.rpc, config.ports.serf, config.ports.raft) == (
        4646,
        4647,
        4648,
        4650,
    )
    assert (config.client.min_dynamic_port, config.client.max_dynamic_port) == (20000, 32000)
    assert config.server.job_gc_threshold_s == 4 * 3600
    assert config.plugins == {}
    assert not config.client.enabled


def test_the_heartbeat_settings_reach_the_server_and_too_low_ones_cause_a_warning(tmp_path: Path) -> None:
    server = server_config(load(FULL, tmp_path=tmp_path), tmp_path).server
    assert (server.min_heartbeat_ttl_s, server.heartbeat_grace_s) == (10, 20)
    assert (server.failover_heartbeat_ttl_s, server.node_restart_grace_s) == (300, 180)
    assert "heartbeat_grace is raised" in str(
        load(FULL.replace('= "20s"', '= "0s"'), tmp_path=tmp_path).warnings
    )


def test_every_setting_is_read(tmp_path: Path) -> None:
    config = load(FULL, tmp_path=tmp_path)
    defaults = AgentConfig()

    def same(held: Settings, default: Settings, path: str = "") -> list[str]:
        result = []
        for name in held.__struct_fields__:
            value, other = getattr(held, name), getattr(default, name)
            if isinstance(value, Settings):
                result += same(value, other, f"{path}{name}.")
            elif value == other:
                result.append(path + name)
        return result

    # open access excludes ACLs, `tls.http` needs real files, `tls.auto` excludes them, and `tls.rpc` is an error
    assert same(config, defaults) == [
        "dev",
        "http.access",
        "tls.http",
        "tls.auto",
        "tls.auto_ttl_s",
        "tls.rpc",
    ]
    assert len(config.warnings) == 1 and "http = true" in config.warnings[0]
    assert config.client.reserved == Reserved(
        cpu=500, memory_mb=256, disk_mb=1024, ports=(22, 80, 81, 82), cores=(0, 1)
    )
    assert config.client.host_volumes == {"data": HostVolumeSettings(path="/srv/data", read_only=True)}
    assert config.client.host_networks == {
        "public": HostNetworkSettings(cidr="203.0.113.0/24", interface="eth1", reserved_ports=(22, 80, 81))
    }
    assert config.client.meta == {"rack": "r1", "unique.id": "7"}
    assert config.log.rotate_duration_s == 12 * 3600
    assert config.log.level == "WARN"
    assert config.log.format == "json"
    assert config.plugins["docker"]["allow_privileged"] is True


def test_json_is_known_by_its_content(tmp_path: Path) -> None:
    text = '{"data_dir": "/x", "server": [{"enabled": true}], "client": {"meta": {"a": "b"}, "reserved": {"cpu": 5}}}'
    config = load(text, tmp_path=tmp_path, name="without_suffix")
    assert config.server.enabled
    assert config.client.meta == {"a": "b"}
    assert config.client.reserved.cpu == 5


def test_later_layers_win_and_maps_are_merged(tmp_path: Path) -> None:
    folder = tmp_path / "conf"
    folder.mkdir()
    (folder / "b.hcl").write_text('name = "b"\nclient { meta { x = "b" } host_volume "two" { path = "/2" } }')
    (folder / "a.json").write_text('{"name": "a", "region": "ra", "client": {"meta": {"x": "a", "y": "a"}}}')
    (folder / "c.hcl").write_text('plugin "raw_exec" { config { denied_envvars = ["A"] } }')
    for junk in (".hidden.hcl", "x.hcl~", "#x.hcl#", "notes.txt", "x.hcl.swp"):
        (folder / junk).write_text("this is { not configuration")
    (folder / "sub.hcl").mkdir()
    extra = tmp_path / "one"
    extra.write_text('client { host_volume "one" { path = "/1" } }')
    config = load_config([extra, folder], dev=True, overrides={"region": "flag", "client.meta.z": "flag"})
    assert (config.name, config.region) == ("b", "flag")
    assert config.client.meta == {"x": "b", "y": "a", "z": "flag"}
    assert set(config.client.host_volumes) == {"one", "two"}
    assert config.plugins["raw_exec"] == {"enabled": True, "denied_envvars": ["A"]}


def test_flags_are_converted_and_checked(tmp_path: Path) -> None:
    overrides = {"data_dir": str(tmp_path), "server.enabled": "true", "client.servers": ["127.0.0.1:1"]}
    config = load_config(
        [], overrides={**overrides, "client.gc_interval": "5s", "ports.rpc": 0, "log_json": True}
    )
    assert config.server.enabled
    assert config.client.servers == ("127.0.0.1:1",)
    assert config.client.gc_interval_s == 5
    assert config.ports.rpc == 0
    with pytest.raises(ConfigErrors) as caught:
        load_config([], dev=True, overrides={"server.enabledd": True, "ports.rpc": "x"})
    assert 'there is no setting "server.enabledd"' in str(caught.value)
    assert '"ports.rpc": a number is needed' in str(caught.value)


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        (
            'bind_addr = "0.0.0.0"',
            "c.hcl:1:13: error: bind_addr 0.0.0.0 can be reached from other machines, and key_file is missing",
        ),
        ('bind_addr = "localhost"', "is not an IP address"),
        ('bind_addr = "::"', "`encamp operator keygen`"),
        (
            'server {\n  enabled = false\n}\nclient {\n  servers = ["10.0.0.1:4647"]\n}',
            "another machine, and key_file is missing",
        ),
        ('key_file = "cluster.key"', "must be the absolute path"),
        ('advertise {\n  rpc = "0.0.0.0"\n}', "not an address at which other agents can reach"),
        ('data_dir = "relative"', 'data_dir "relative" is not an absolute path'),
        ('region = "a b"', 'region "a b" may contain'),
        ('datacenter = "dc/1"', 'datacenter "dc/1" may contain'),
        ('name = "a b"', "name 'a b' cannot contain white space"),
        ('log_level = "LOUD"', 'there is no log level "LOUD"'),
        ('log_format = "xml"', 'log_format must be "text" or "json"'),
        ("ports { http = 70000 }", "a port must be between 1 and 65535"),
        ("ports { http = 4647 }", "port 4647 is used for http and rpc"),
        ("server { bootstrap_expect = 3 }", "3 servers are expected, but retry_join lists no other server"),
        ('server { retry_join = ["127.0.0.1:9"] }', "keys to connect to each other, and key_file is missing"),
        ('server { retry_join = ["a b"] }', "is not an address such as"),
        ("server { bootstrap_expect = -1 }", "bootstrap_expect must be between 0 and 9"),
        ("server { num_schedulers = 0 }", "num_schedulers must be between 1"),
        ('server { job_gc_threshold = "0s" }', "job_gc_threshold must be greater than 0"),
        ('client { node_pool = "all" }', 'node_pool cannot be "all"'),
        ('client { reserved { reserved_ports = "80-22" } }', "ends before it begins"),
        ('client { reserved { reserved_ports = "a" } }', "neither a number nor a range"),
        (
            "client { min_dynamic_port = 5000 max_dynamic_port = 4000 }",
            "must not be greater than max_dynamic_port",
        ),
        ('client { host_volume "v" {} }', 'host_volume "v" needs a path'),
        ('client { host_volume "v" { path = "x" } }', "is not an absolute path"),
        ('client { host_network "n" {} }', "needs a cidr or an interface"),
        ('client { host_network "n" { cidr = "10.0.0.0/99" } }', "is not a range of addresses"),
        ('client { host_network "default" { cidr = "10.0.0.0/8" } }', "the node's own address"),
        ('client { host_network "n" { interface = "a" reserved_ports = "9-1" } }', "ends before it begins"),
        ("client { gc_disk_usage_threshold = 120 }", "must be a percentage"),
        ('client { servers = ["nowhere:port"] }', "is not an address"),
        ("frob = 1", 'a configuration has no key "frob"'),
        ("data_dri = 1", 'did you mean "data_dir"?'),
        ("client { gc_intervall = 1 }", 'did you mean "gc_interval"?'),
        ('name = "a"\nname = "b"', '"name" is given twice'),
        ("server {}\nserver {}", 'only one block "server"'),
        ('telemetry { address = "here" }', 'telemetry.address "here" is not an IP address'),
        ("client { cgroup_parent = 1 }", '"cgroup_parent" is not supported'),
        ("tls { rpc = true }", "and not with TLS"),
        ('server { encrypt = "abc" }', '"encrypt" cannot be used here'),
        ('plugin "nope" { config {} }', "no plugin 'nope' is installed"),
        ('plugin "docker" { config { allow_privileged = "x" } }', "expected true or false"),
        ("plugin { config {} }", 'the block "plugin" has one label'),
        ("server {", "this { is never closed"),
        ('{"server": {', "is missing here"),
        ("x = ${", "error:"),
        ("data_dir = var.x", 'there is no value named "var" here'),
        ('data_dir = file("/etc/hostname")', "reads files, which is not allowed here"),
    ],
)
def test_reasons_not_to_start(text: str, wanted: str, tmp_path: Path) -> None:
    assert wanted in errors_of(text, tmp_path=tmp_path, dev=True)


def test_a_key_in_the_configuration_is_refused_and_not_shown(tmp_path: Path) -> None:
    text = errors_of('key_file = "encamp-cluster-c2VjcmV0"', tmp_path=tmp_path, dev=True)
    assert "do not put the keys themselves" in text
    assert "c2VjcmV0" not in text


def test_outside_dev_a_mode_and_a_data_dir_are_needed(tmp_path: Path) -> None:
    text = errors_of("", tmp_path=tmp_path)
    assert "neither server nor client is enabled" in text
    assert "data_dir is missing" in text


def test_a_lone_node_needs_servers(tmp_path: Path) -> None:
    text = 'data_dir = "/x"\nclient { enabled = true }'
    assert "needs the addresses of its servers" in errors_of(text, tmp_path=tmp_path)
    text = 'data_dir = "/x"\nclient {\n enabled = true\n servers = ["127.0.0.1:4647"]\n}'
    assert load(text, tmp_path=tmp_path).client.enabled


def test_bootstrap_expect_needs_a_server(tmp_path: Path) -> None:
    text = 'data_dir = "/x"\nserver { bootstrap_expect = 1 }\nclient { enabled = true servers = ["127.0.0.1:1"] }'
    assert "this agent is not a server" in errors_of(text, tmp_path=tmp_path)


def test_all_errors_come_at_once_in_order(tmp_path: Path) -> None:
    text = errors_of('region = "a b"\nfrob = 1\nlog_level = "x"\n', tmp_path=tmp_path, dev=True)
    assert re.findall(r"c\.hcl:(\d+):", text) == ["1", "2", "3"]


def test_what_happens_anyway_is_accepted(tmp_path: Path) -> None:
    text = "disable_update_check = true\nleave_on_interrupt = true\nenable_syslog = false\n"
    assert load(text, tmp_path=tmp_path, dev=True).dev


def test_the_classic_dialect_is_read(tmp_path: Path) -> None:
    text = '"data_dir" = "/x"\n"server" { "enabled" = true, "num_schedulers" = 2 }\n'
    assert load(text, tmp_path=tmp_path).server.num_schedulers == 2


@pytest.mark.parametrize("data", [b"\x00\x01", b"\xff\xfe\x00", b"a = \x00"])
def test_binary_files_are_refused(data: bytes, tmp_path: Path) -> None:
    path = tmp_path / "c.hcl"
    path.write_bytes(data)
    with pytest.raises(ConfigErrors, match="this is not text"):
        load_config([path], dev=True)


def test_missing_and_empty_paths_are_said(tmp_path: Path) -> None:
    (tmp_path / "empty").mkdir()
    with pytest.raises(ConfigErrors) as caught:
        load_config([tmp_path / "nothing.hcl", tmp_path / "empty"], dev=True)
    assert "cannot read" in str(caught.value)
    assert "contains no *.hcl or *.json file" in str(caught.value)


def test_a_plugins_check_can_be_left_out(tmp_path: Path) -> None:
    assert load('plugin "nope" { config { a = 1 } }', tmp_path=tmp_path, dev=True, check_plugin=None).plugins[
        "nope"
    ]


@settings(max_examples=examples(40), deadline=None)
@given(st.text(max_size=60) | st.binary(max_size=60))
def test_random_files_never_crash(tmp_path_factory: pytest.TempPathFactory, data: str | bytes) -> None:
    path = tmp_path_factory.mktemp("c") / "c.hcl"
    path.write_bytes(data if isinstance(data, bytes) else data.encode(errors="surrogatepass"))
    try:
        load_config([path], dev=True, check_plugin=None)
    except ConfigErrors as failure:
        assert failure.diagnostics


@pytest.mark.parametrize(
    ("text", "wanted"), [("", ()), ("5", (5,)), ("3-5,1", (1, 3, 4, 5)), (" 1 , 2 ", (1, 2)), ("1,1", (1,))]
)
def test_ranges(text: str, wanted: tuple[int, ...]) -> None:
    assert parse_ranges(text, 1, 65535) == wanted


@pytest.mark.parametrize("text", ["0", "65536", "1-", "-1", "1,,2", "x", "5-3", "99999999999999999999", "²"])
def test_bad_ranges(text: str) -> None:
    with pytest.raises(ValueError, match=r"."):
        parse_ranges(text, 1, 65535)


def test_tables_and_settings_agree() -> None:
    fields = set(msgspec.structs.asdict(AgentConfig().client))
    keys = {key.name + ("_s" if key.kind == "duration" else "") for key in CLIENT.keys}
    assert keys <= fields
    for block, key in (*SUPPORT.unsupported, *SUPPORT.refused):
        definition = {"configuration": AGENT, "client": CLIENT}.get(block)
        assert definition is None or (definition.key(key) is None and definition.child(key) is None)


def test_the_documentation_names_every_key() -> None:
    text = (ROOT / "docs" / "reference" / "agent-keys.md").read_text()
    named = set(re.findall(r"^\| `(\w+)` \|", text, re.MULTILINE))
    for definition in (
        AGENT,
        CLIENT,
        *(child.block for child in (*AGENT.children, *CLIENT.children) if child.block),
    ):
        assert {key.name for key in definition.keys} <= named, definition.name


def test_the_documentation_lists_what_is_not_acted_on_and_nothing_else() -> None:
    text = (ROOT / "docs" / "reference" / "unsupported.md").read_text()
    (section,) = (part for part in text.split("\n## ") if part.startswith("Agent configuration: errors\n"))
    listed = set(re.findall(r"^\| `(\w+)\.(\w+)` \|", section, re.MULTILINE))
    assert listed == {*SUPPORT.unsupported, *SUPPORT.refused}


@pytest.mark.parametrize("data", ['name = "müller"\n'.encode("cp1252"), b"\x00\x01", b'name = "a\n', None])
def test_a_file_that_cannot_be_read_is_the_only_error(data: bytes | None, tmp_path: Path) -> None:
    """What it says would seem to be missing."""
    path = tmp_path / "agent.hcl"
    if data is not None:
        path.write_bytes(data)
    with pytest.raises(ConfigErrors) as caught:
        load_config([path])
    assert [str(path) in str(each) for each in caught.value.diagnostics] == [True]


@pytest.mark.parametrize("has_acls", [False, True])
def test_dev_is_open_only_without_acls(has_acls: bool) -> None:
    config = load_config([], dev=True, overrides={"acl.enabled": has_acls}, check_plugin=None)
    assert config.server.jobs_read_all_variables == (config.http.access == "open") == (not has_acls)


def two_files(tmp_path, first, second):
    (tmp_path / "a.hcl").write_text(first)
    (tmp_path / "b.hcl").write_text(second)
    return load_config([tmp_path], dev=True)


@pytest.mark.parametrize("order", [1, -1])
def test_both_lists_of_servers_count_in_whichever_files_they_are(tmp_path, order):
    files = 'client { servers = ["127.0.0.1:1"] }', 'client { server_join { retry_join = ["127.0.0.1:2"] } }'
    assert two_files(tmp_path, *files[::order]).client.servers == ("127.0.0.1:1", "127.0.0.1:2")


@pytest.mark.parametrize(("later", "is_lost"), [('selinuxlabel = "z"', True), ("enabled = false", False)])
def test_a_plugins_block_that_drops_a_key_of_an_earlier_file_causes_a_warning(tmp_path, later, is_lost):
    block = 'plugin "docker" { config { volumes { %s } } }'
    config = two_files(tmp_path, block % "enabled = true", block % later)
    assert ("volumes.enabled" in str(config.warnings)) == is_lost


@pytest.mark.parametrize(
    "text",
    ["tls { verify_https_client = true }", "log_rotate_bytes = 5", 'log_json = true\nlog_format = "text"'],
)
def test_a_setting_that_another_makes_irrelevant_causes_a_warning(tmp_path, text):
    [warning] = load(text, tmp_path=tmp_path, dev=True).warnings
    assert "has no effect" in warning


@pytest.mark.parametrize("text", ["servers = [%s]", "server_join { retry_join = [%s] }"])
def test_cloud_discovery_of_servers_causes_a_warning_without_its_secrets(tmp_path, text):
    entry = '"provider=aws secret_access_key=hidden"'
    [warning] = load(f"client {{ {text % entry} }}", tmp_path=tmp_path, dev=True).warnings
    assert "has no effect" in warning and "hidden" not in warning
