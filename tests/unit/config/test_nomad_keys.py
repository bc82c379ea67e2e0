"""Configurations that were written for Nomad."""

import pytest

from daemon.agent.roles import node_config
from daemon.cli.main import main
from daemon.config.load import ConfigErrors, load_config

BASE = 'data_dir = "/var/lib/x"\nserver { enabled = true }\n'


@pytest.fixture
def load(tmp_path):
    def load(text):
        (tmp_path / "a.hcl").write_text(BASE)
        (tmp_path / "b.hcl").write_text(text)
        return load_config([tmp_path], check_plugin=None)

    return load


def test_what_only_tunes_nomad_is_a_warning_with_its_place_and_without_its_value(load):
    config = load("""consul { token = "hunter2" }
        disable_update_check = true
        enable_syslog = true
        server { raft_protocol = 3 }
        client {
          template { max_stale = "1m" }
          options = { "fingerprint.denylist" = "env_aws" }
        }""")
    assert [each.split("b.hcl:")[1].split(":")[0] for each in config.warnings] == ["1", "3", "4", "6", "7"]
    assert all("has no effect" in each and "hunter2" not in each for each in config.warnings)


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ('server { encrypt = "hunter2" }', "key_file"),
        ('keyring "awskms" { active = true }', "key_file"),
        ('server { client_introduction { enforcement = "strict" } }', "join key"),
        ('client { options = { "driver.allowlist" = "docker" } }', "namespace"),
        ('client { options = { "user.denylist" = "root" } }', "denied_host_uids"),
        ('client { template { function_denylist = ["env"] } }', "not supported"),
        ('client { options = { "docker.volumes.enabled" = "maybe" } }', "true or false"),
    ],
)
def test_what_protects_something_is_an_error(load, text, advice):
    with pytest.raises(ConfigErrors, match=advice) as refused:
        load(text)
    assert "b.hcl:1:" in str(refused.value) and "hunter2" not in str(refused.value)


def test_older_forms_set_what_they_set_in_nomad(load, tmp_path):
    config = load("""client {
          server_join { retry_join = ["127.0.0.2"] }
          disable_remote_exec = true
          options = { "driver.raw_exec.enable" = "1", "docker.cleanup.image" = false, "docker.volumes.enabled" = "1" }
        }
        plugin "docker" { config { volumes { enabled = false } } }
        plugin "nomad-driver-podman" {}""")
    docker = {"volumes": {"enabled": False}, "gc": {"image": False}}
    assert config.plugins == {"raw_exec": {"enabled": True}, "docker": docker, "podman": {}}
    assert (
        config.client.servers == ("127.0.0.2",) and node_config(config, tmp_path).client.disable_remote_exec
    )


def test_validate_prints_warnings_and_errors_and_starts_nothing(tmp_path, capsys):
    path = tmp_path / "agent.hcl"
    path.write_text(f'data_dir = "{tmp_path}/data"\nserver {{ enabled = true }}\nui {{\nlabel {{}}\n}}')
    assert main(["config", "validate", str(path)]) == 0
    out, err = capsys.readouterr()
    assert "valid" in out and '"label" has no effect' in err and not (tmp_path / "data").exists()
    path.write_text("server { enabled = true }")
    assert main(["config", "validate", str(path)]) == 1
    assert "data_dir is missing" in capsys.readouterr().err
