"""Templates on a real agent: a password from a variable, and a proxy whose configuration follows its services."""

import json
import re
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.api.agent import EVENT_STREAM, EventStreamRequest
from daemon.api.views import VIEW_STREAM, ViewRequest, ViewSpec
from daemon.rpc.sync_client import Connection
from daemon.server.views.tables import TABLES
from tests.support.harness import Agent, wait_for

JOB = """
job "app" {
  group "web" {
    task "server" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "trap 'echo told' HUP; echo started with $PASSWORD; while :; do sleep 0.1; done"]
      }
      template {
        destination = "secrets/db.conf"
        change_mode = "signal"
        splay       = "0s"
        data        = "password={{ with nomadVar \\"nomad/jobs/app\\" }}{{ .password }}{{ end }}"
      }
      template {
        destination = "${NOMAD_SECRETS_DIR}/env"
        env         = true
        splay       = "0s"
        data        = "PASSWORD={{ with nomadVar \\"shared/db\\" }}{{ .password }}{{ end }}"
      }
      resources {
        cpu    = 20
        memory = 32
      }
    }
  }
}
"""
NAMED = """
job "named" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo as ${secret.db.user}; exec sleep 600"]
      }
      secret "db" { path = "nomad/jobs/named" }
      env { TOKEN = "${secret.db.token}" }
      identity {
        env = true
        aud = ["test"]
        ttl = "1h"
        change_mode = "restart"
      }
      action "check" {
        command = "/bin/sh"
        args    = ["-c", "echo $TOKEN in $(basename ${NOMAD_TASK_DIR}); test -n $NOMAD_TOKEN && exit 3"]
      }
    }
  }
}
"""
PROXY = """
job "proxy" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["600"]
      }
      template {
        destination = "local/proxy.conf"
        change_mode = "noop"
        data        = "{{ range nomadService \\"shop\\" }}server {{ .Address }}:{{ .Port }}\\n{{ end }}"
      }
    }
  }
}
"""
SHOP = """
job "shop" {
  group "g" {
    count = COUNT
    shutdown_delay = "1s"
    network { port "http" {} }
    service {
      name = "shop"
      port = "http"
    }
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["600"]
      }
      resources {
        cpu    = 20
        memory = 32
      }
    }
  }
}
"""


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Agent]:
    agent = Agent(tmp_path_factory.mktemp("templates") / "agent")
    try:
        yield agent.start()
    finally:
        agent.clean_up()


def file(agent: Agent, job: str, name: str) -> str:
    """The text of a rendered file of the job's only task."""
    (alloc,) = agent.running(job)
    found = list(agent.data_dir.rglob(f"{alloc['ID']}/*/{name}"))
    return found[0].read_text() if found else ""


def for_the_terminal_ui(agent: Agent) -> Iterator[str]:
    """All that the UI shows besides the output of commands: each table, and the events so far."""
    with Connection.open(f"ipc://{agent.socket}") as connection:
        for table in TABLES:
            with connection.stream(VIEW_STREAM, ViewRequest(spec=ViewSpec(table=table))) as stream:
                yield (stream.recv(20) or b"").decode("latin-1")
        with connection.stream(EVENT_STREAM, EventStreamRequest()) as stream:
            text = ""
            while not re.search("Its templates have changed: .*secrets/env", text):
                text = (stream.recv(20) or b"").decode()
                assert "Events" in text, "the restart is not among the events"
                yield text


def test_a_password_from_a_variable_reaches_the_task_and_so_do_its_changes(agent: Agent) -> None:
    agent.run("job", "run", "-detach", agent.job(JOB, "app.hcl"))

    def events() -> str:
        return json.dumps([alloc["TaskStates"] for alloc in agent.allocs("app")])

    wait_for("the task to say what it waits for", lambda: "Missing: variable" in events())
    agent.run("var", "put", "nomad/jobs/app", "password=first-secret")
    agent.run("var", "put", "-job", "app", "shared/db", "password=second-secret")
    wait_for("the task", lambda: agent.running("app"))
    wait_for("the file", lambda: file(agent, "app", "secrets/db.conf") == "password=first-secret")

    def output() -> str:
        return agent.run("job", "logs", "app", check=False).stdout

    wait_for("the environment", lambda: "started with second-secret" in output())
    agent.run("var", "put", "-force", "nomad/jobs/app", "password=third-secret")
    wait_for("the signal", lambda: "told" in output())
    assert file(agent, "app", "secrets/db.conf") == "password=third-secret"
    agent.run("var", "put", "-force", "-job", "app", "shared/db", "password=fourth-secret")
    wait_for("the restart", lambda: "started with fourth-secret" in output())
    # secrets stay where they belong
    shown = [
        agent.log.read_text(),
        agent.run("job", "inspect", "app").stdout,
        agent.run("var", "list").stdout,
        agent.run("alloc", "status", "-json", agent.running("app")[0]["ID"]).stdout,
        agent.run("operator", "metrics").stdout,
        agent.run("job", "plan", "-verbose", str(agent.directory / "app.hcl"), check=False).stdout,
        agent.run("job", "why", "app", check=False).stdout,
        *for_the_terminal_ui(agent),
    ]
    agent.run(
        "operator", "debug", "-duration", "1s", "-output", str(agent.directory / "bundle.tar.gz"), limit_s=60
    )
    with tarfile.open(agent.directory / "bundle.tar.gz") as bundle:
        files = [bundle.extractfile(each) for each in bundle.getmembers() if each.isfile()]
        shown += [each.read().decode("latin-1") for each in files if each is not None]
    agent.run("operator", "snapshot", "save", str(agent.directory / "backup.snap"))
    shown += [path.read_bytes().decode("latin-1") for path in stored(agent)]
    for text in shown:
        assert "-secret" not in text.replace("-secrets", "")


def test_secrets_reach_the_configuration_and_actions_run_with_them(agent: Agent) -> None:
    agent.run("var", "put", "nomad/jobs/named", "user=app", "token=of-the-task")
    agent.run("job", "run", "-detach", agent.job(NAMED, "named.hcl"))
    wait_for("the task", lambda: "as app" in agent.run("job", "logs", "named", check=False).stdout)
    assert agent.run("job", "action", "-job", "named").stdout == "check\n"
    done = agent.run("action", "-job", "named", "check", check=False)
    assert (done.returncode, done.stdout) == (3, "of-the-task in local\n")
    assert on_disk(agent, b"of-the-task") == []
    unknown = agent.run("job", "action", "-job", "named", "nosuch", check=False)
    assert unknown.returncode == 1 and "there are: check" in unknown.stderr


def test_the_last_words_of_a_failed_task_do_not_tell_its_secrets(agent: Agent) -> None:
    agent.run("var", "put", "nomad/jobs/loud", "token=not-for-everybody")
    text = NAMED.replace('"named"', '"loud"').replace("jobs/named", "jobs/loud")
    text = text.replace("echo as ${secret.db.user}; exec sleep 600", "echo my token is $TOKEN >&2; exit 1")
    agent.run("job", "run", "-detach", agent.job(text, "loud.hcl"))

    def status() -> str:
        rows = json.loads(agent.run("job", "allocs", "-json", "loud").stdout)
        return agent.run("alloc", "status", rows[0]["ID"]).stdout if rows else ""

    wait_for("its last words", lambda: "my token is [secret]" in status())
    assert "not-for-everybody" not in status() + agent.run("job", "why", "loud", check=False).stdout
    agent.run("job", "stop", "-detach", "loud")


def on_disk(agent: Agent, text: bytes) -> list[Path]:
    """The agent's files that contain this text, but for those in memory."""
    disk = agent.data_dir.stat().st_dev
    files = [path for path in agent.data_dir.rglob("*") if path.is_file() and path.stat().st_dev == disk]
    assert files
    return [path for path in files if text in path.read_bytes()]


def stored(agent: Agent) -> list[Path]:
    """What the servers keep on disk, and a backup."""
    server = [path for path in (agent.data_dir / "server").rglob("*") if path.is_file()]
    return [agent.directory / "backup.snap", *server]


def test_the_configuration_of_a_proxy_follows_its_services(agent: Agent) -> None:
    agent.run("job", "run", "-detach", agent.job(PROXY, "proxy.hcl"))
    wait_for("the proxy", lambda: agent.running("proxy"))
    for count in (2, 1, 3):
        agent.run("job", "run", "-detach", agent.job(SHOP.replace("COUNT", str(count)), "shop.hcl"))

        def ports() -> set[str]:
            rows = json.loads(agent.run("service", "info", "-json", "shop", check=False).stdout or "[]")
            return {f"server {row['Address']}:{row['Port']}" for row in rows}

        def follows(count: int = count) -> bool:
            return (
                len(ports()) == count
                and set(file(agent, "proxy", "local/proxy.conf").split("\n")) - {""} == ports()
            )

        wait_for(f"{count} servers", follows, limit_s=40)
