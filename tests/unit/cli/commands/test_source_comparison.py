"""`job inspect -hcl` warns if, and only if, running the text that it prints would change the job."""

import pytest

from tests import ROOT
from tests.support.banks import sample
from tests.support.uploadkit import servers

__all__ = ["servers"]

PAY = """
variable "db_host" { default = "localhost" }
job "pay" {
  group "app" {
    task "main" {
      driver = "docker"
      env { DB_HOST = %s }
      config { image = "pay:1" }
    }
  }
}
"""
COMPOSE = """
name: pay
services:
  web: {image: "pay:1", ports: ["0.0.0.0:8080:80"], environment: {DB_HOST: db}, depends_on: [db]}
  db: {image: "db:1"}
"""


@pytest.fixture
def warning(servers, encamp, tmp_path, monkeypatch):
    """Runs `job run` with these words, and returns what `job inspect -hcl` then warns of."""
    servers.start()
    monkeypatch.chdir(tmp_path)
    (tmp_path / "pay.hcl").write_text(PAY % "var.db_host")
    (tmp_path / "reads.hcl").write_text(PAY % 'file("host.txt")')
    (tmp_path / "host.txt").write_text("db.prod")
    (tmp_path / "prod.vars").write_text('db_host = "db.prod"')

    def run(*words, job="pay"):
        if words:
            submitted = encamp("job", "run", "-detach", *words)
            assert submitted.code == 0, submitted.err
        printed = encamp("job", "inspect", "-hcl", job)
        assert printed.code == 0, printed.err
        return printed.err

    return run


def test_values_that_the_servers_do_not_keep_are_named_but_not_shown(warning, monkeypatch):
    assert warning("-var", "db_host=db.prod", "pay.hcl") == ""
    assert warning("pay.hcl") == ""
    from_file = warning("-var-file", "prod.vars", "pay.hcl")
    assert "differs from its source in Env[DB_HOST]" in from_file
    assert "db.prod" not in from_file
    monkeypatch.setenv("NOMAD_VAR_db_host", "db.other")
    assert "differs from its source in Env[DB_HOST]" in warning("pay.hcl")


def test_a_text_that_reads_a_file_is_not_evaluated_on_a_server(warning):
    assert "needs files or values that only its submitter has" in warning("reads.hcl")


def test_a_stop_and_an_encrypted_value_are_no_difference(warning, encamp):
    warning("pay.hcl")
    assert encamp("env", "set", "-detach", "pay", "KEY=secret").code == 0
    assert warning() == ""
    assert encamp("job", "stop", "-detach", "-yes", "pay").code == 0
    assert warning() == ""


def test_a_compose_project_is_what_its_text_says(warning, tmp_path):
    (tmp_path / "compose.yaml").write_text(COMPOSE)
    assert warning("compose.yaml") == ""


@pytest.mark.parametrize(
    "name", sample(["web"], ["canary", "cron", "encode", "pipeline", "system", "template"])
)
def test_an_example_is_what_its_text_says(warning, encamp, name):
    assert encamp("job", "run", "-detach", str(ROOT / f"contrib/jobs/{name}.nomad.hcl")).code == 0
    job = encamp("job", "status").out.splitlines()[1].split()[0]
    assert warning(job=job) == ""
