"""Which settings of Docker let other networks reach a container's own address."""

import pytest

from plugins.docker_driver.direct_routing import closed_among, lets_pass

OPTION = "com.docker.network.bridge."


def test_only_bridges_with_the_usual_filter_are_closed():
    networks = [
        {"Name": "usual", "Driver": "bridge", "Options": None},
        {"Name": "nat", "Driver": "bridge", "Options": {f"{OPTION}gateway_mode_ipv4": "nat"}},
        {"Name": "routed", "Driver": "bridge", "Options": {f"{OPTION}gateway_mode_ipv4": "routed"}},
        {"Name": "trusting", "Driver": "bridge", "Options": {f"{OPTION}trusted_host_interfaces": "encamp"}},
        {"Name": "lan", "Driver": "macvlan"},
    ]
    assert closed_among(networks) == ["nat", "usual"]


@pytest.mark.parametrize(
    ("arguments", "file", "text", "passes"),
    [
        ("-H fd://", "other", "", False),
        ("--allow-direct-routing -H fd://", "other", "", True),
        ("--allow-direct-routing=false", "other", "", False),
        ("--iptables=false", "other", "", True),
        ("", "etc/docker/daemon.json", '{"allow-direct-routing": true}', True),
        ("", "etc/docker/daemon.json", '{"iptables": true}', False),
        ("", "etc/docker/daemon.json", "[", False),
        ("--config-file /own.json", "own.json", '{"iptables": false}', True),
        ("--config-file=/own.json", "etc/docker/daemon.json", '{"iptables": false}', False),
    ],
)
def test_the_daemons_settings_come_from_its_flags_and_its_file(tmp_path, arguments, file, text, passes):
    (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / file).write_text(text)
    assert lets_pass(arguments.split(), tmp_path) == passes
