"""The blocks `audit` and `acl`, and `oidc_issuer`, in a configuration file."""

import pytest

from daemon.agent.roles import server_config
from daemon.config.load import ConfigErrors, load_config
from daemon.config.settings import AuditFilter, AuditSettings


def load(tmp_path, text, server=""):
    (tmp_path / "a.hcl").write_text(f'data_dir = "/d"\nserver {{\nenabled = true\n{server}\n}}\n{text}\n')
    return server_config(load_config([tmp_path / "a.hcl"]), tmp_path)


def test_the_settings_reach_the_server(tmp_path):
    config = load(
        tmp_path, "acl { enabled = true }\naudit { enabled = true }", 'oidc_issuer = "https://e.test/x"'
    )
    assert config.acl.enabled and config.server.oidc_issuer == "https://e.test/x"
    assert config.audit == AuditSettings(enabled=True, path=f"{tmp_path}/audit/audit.log")
    text = """audit {
      sink "file" {
        type = "file"
        path = "/a.log"
        delivery_guarantee = "best-effort"
        rotate_duration = "1m"
      }
      filter "locks" {
        endpoints = ["/v1/var/*"]
        stages = ["*"]
        operations = ["PUT"]
      }
    }"""
    filters = (AuditFilter(endpoints=("/v1/var/*",), stages=("*",), operations=("PUT",)),)
    assert load(tmp_path, text).audit == AuditSettings(
        path="/a.log", delivery_guarantee="best-effort", rotate_duration_s=60, filters=filters
    )


@pytest.mark.parametrize(
    ("inner", "said"),
    [
        ('sink "a" { path = "audit.log" }', "absolute path"),
        ('sink "a" { delivery_guarantee = "enforce" }', "best-effort"),
        ('sink "a" { mode = "0900" }', "octal"),
        ('sink "a" { rotate_bytes = -1 }', "0 or more"),
        ('sink "a" {}\nsink "b" {}', "only one sink"),
        ('filter "a" { stages = ["*"] }', "needs endpoints"),
    ],
)
def test_mistakes(tmp_path, inner, said):
    with pytest.raises(ConfigErrors, match=said):
        load(tmp_path, f"audit {{\n{inner}\n}}")


def test_the_issuer_is_a_url(tmp_path):
    with pytest.raises(ConfigErrors, match="oidc_issuer must be"):
        load(tmp_path, "", 'oidc_issuer = "e.test"')
