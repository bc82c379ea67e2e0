"""Address templates in the agent's configuration, on a machine with a public and a private network."""

import json
import subprocess
import sys

import pytest

from daemon.agent.advertise import advertised
from daemon.config import interfaces
from daemon.config.load import ConfigErrors, load_config
from daemon.config.settings import ClientSettings
from daemon.template.sources import Interface

MACHINE = [
    Interface(name="lo", address="127.0.0.1", prefix=8),
    Interface(name="eth0", address="fe80::1", prefix=64, is_default=True),
    Interface(name="eth0", address="93.184.216.34", prefix=24, is_default=True),
    Interface(name="eth10", address="192.168.1.9", prefix=28),
    Interface(name="eth1", address="fd00::5", prefix=64),
    Interface(name="eth1", address="10.0.0.5", prefix=24),
    Interface(name="eth2", address="10.9.0.5", prefix=16, flags=frozenset()),
    Interface(name=ClientSettings().bridge_network_name, address="172.26.64.1", prefix=20),
]


@pytest.fixture
def load(tmp_path, monkeypatch):
    def load(text, **overrides):
        (tmp_path / "agent.hcl").write_text(text)
        overrides = {"key_file": "/etc/encamp/cluster.key", **overrides}
        return load_config([tmp_path / "agent.hcl"], dev=True, overrides=overrides, check_plugin=None)

    monkeypatch.setattr("daemon.config.address_templates.machine_interfaces", lambda: MACHINE)
    return load


def quoted(pipeline, after=""):
    return json.dumps(f"{{{{ {pipeline} }}}}{after}")


@pytest.mark.parametrize(
    ("pipeline", "address"),
    [
        ('GetInterfaceIP "eth1"', "10.0.0.5"),
        ('GetInterfaceIP "^eth0"', "93.184.216.34"),
        ("GetPrivateIP", "10.0.0.5"),
        ("GetPublicIP", "93.184.216.34"),
        ('GetDefaultInterfaces | exclude "type" "ipv6" | limit 1 | attr "address"', "93.184.216.34"),
        ('GetPrivateInterfaces | include "network" "192.168.0.0/16" | attr "address"', "192.168.1.9"),
        (
            'GetAllInterfaces | include "flags" "forwardable|up" | sort "-type,size" | attr "address"',
            "fd00::5",
        ),
        ('GetAllInterfaces | include "RFC" "1918" | sort "address" | offset 1 | attr "address"', "10.9.0.5"),
        ('GetAllInterfaces | include "name" "eth1$" | unique "name" | join "address" " "', "fd00::5"),
    ],
)
def test_bind_addr(load, pipeline, address):
    assert load(f"bind_addr = {quoted(pipeline)}").bind_addr == address


def test_the_other_settings_and_flags(load):
    private, name = quoted("GetPrivateIP"), quoted('GetDefaultInterfaces | attr "name"')
    config = load(
        f"""
        addresses {{
          rpc  = {private}
          http = {quoted('GetInterfaceIP "lo"')}
        }}
        advertise {{ raft = {quoted("GetPublicIP", ":5000")} }}
        client {{
          network_interface = {name}
          host_network "outer" {{ interface = {name} }}
          meta {{ note = {private} }}
        }}
        """,
        bind_addr="{{ GetPublicIP }}",
    )
    assert [config.listens_on(each) for each in ("rpc", "raft", "serf_wan")] == [
        *2 * ["10.0.0.5"],
        "93.184.216.34",
    ]
    assert (advertised(config, "rpc", 1), advertised(config, "raft", 1)) == (
        "10.0.0.5:1",
        "93.184.216.34:5000",
    )
    assert config.client.network_interface == config.client.host_networks["outer"].interface == "eth0"
    assert config.http.address == "127.0.0.1" and config.client.meta["note"] == "{{ GetPrivateIP }}"


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (quoted('GetInterfaceIP "wlan"', ":4647"), "matches nothing on this machine"),
        (quoted("GetPrivateIPs"), "returns several values: 10.0.0.5 192.168.1.9 fd00::5"),
        (quoted("GetPrivatIP"), "cannot be rendered"),
        (quoted('GetAllInterfaces | include "colour" "red"'), "there is no selector 'colour'"),
        (quoted('GetAllInterfaces | include "network" "x"'), "cannot be rendered"),
        (quoted('GetAllInterfaces | include "name" "("'), "cannot be rendered"),
        ('"{{ GetPrivateIP"', "cannot be rendered"),
    ],
)
def test_a_template_without_one_result_is_one_error_at_its_place(load, value, message):
    with pytest.raises(ConfigErrors) as raised:
        load(f"advertise {{\n  rpc = {value}\n}}")
    [found] = raised.value.diagnostics
    assert message in str(found) and "agent.hcl:2:" in str(found)


@pytest.mark.parametrize(
    ("key", "message"), [("rpc", "key_file"), ("serf", "key_file"), ("http", "anybody who")]
)
def test_addresses_opens_no_port_to_others_unasked(load, key, message):
    with pytest.raises(ConfigErrors, match=message):
        load(f"addresses {{ {key} = {quoted('GetPrivateIP')} }}", key_file="")


def test_the_real_machine_has_its_loopback_address():
    [loopback] = [each for each in interfaces.machine_interfaces() if each.address == "127.0.0.1"]
    assert loopback.prefix == 8 and "up" in loopback.flags


def test_a_configuration_without_templates_does_not_load_their_language():
    script = "import sys, daemon.config.load as l; l.load_config([], dev=True, check_plugin=None); print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout
    assert "daemon.config.address_templates" in loaded and "daemon.template" not in loaded
