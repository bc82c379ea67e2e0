"""The agent's `consul` block: encamp's keys, and those of Nomad."""

import pytest

from daemon.config.load import ConfigErrors, load_config
from daemon.model.networking.consul import ConsulSettings


@pytest.fixture
def load(tmp_path):
    def load(text, dev=False):
        (tmp_path / "a.hcl").write_text('data_dir = "/var/lib/x"\nserver { enabled = true }\n')
        (tmp_path / "b.hcl").write_text(text)
        return load_config([tmp_path], dev=dev, check_plugin=None)

    return load


@pytest.mark.parametrize(
    ("text", "warnings"),
    [
        ("", 0),
        ("consul {}", 1),
        ('consul {\n namespace = "x"\n service_identity { aud = ["a"] }\n}\nconsul { name = "b" }', 2),
        ('{"consul": {"address": "127.0.0.1:8500", "auto_advertise": true}}', 1),
    ],
)
def test_a_block_for_nomad_is_a_warning_and_switches_nothing_on(load, text, warnings):
    config = load(text)
    assert (config.consul, len(config.warnings)) == (ConsulSettings(serve=False), warnings)


def test_the_keys_of_encamp_work_beside_those_of_nomad(load):
    config = load('consul {\n serve = true\n namespaces = ["a", "b"]\n token = "hunter2"\n}')
    assert config.consul == ConsulSettings(serve=True, namespaces=("a", "b"))
    [warning] = config.warnings
    assert '"token" has no effect' in warning and "hunter2" not in warning
    assert load('{"consul": {"serve": true}}').consul.serve


def test_a_development_agent_serves_unless_it_is_told_not_to(load):
    assert load("", dev=True).consul.serve and not load("consul { serve = false }", dev=True).consul.serve


@pytest.mark.parametrize(
    "line",
    [
        'serve = "x"',
        "http_port = 70000",
        'dns_address = "10.0.0.1"',
        'namespaces = ["*"]',
        'public_kv_prefixes = ["/"]',
    ],
)
def test_bad_values_are_refused_with_their_place(load, line):
    with pytest.raises(ConfigErrors, match=r"b\.hcl:1:"):
        load(f"consul {{ {line} }}")
