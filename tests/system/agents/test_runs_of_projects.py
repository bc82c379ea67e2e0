"""One-off and scheduled runs of a Compose project: its image, secrets, names and volumes."""

import json
import shutil
import subprocess
import sys

import pytest

from tests.support.engine import api
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX, ensure_busybox
from tests.support.shipping import IDLE, make_site
from tests.system.agents.test_compose_releases import service
from tests.system.docs.test_compose_page import agent, private_engine, pytestmark

__all__ = ["agent", "make_site", "private_engine", "pytestmark"]

DB = service(
    "echo row >/data/row; echo own >/anonymous/row; exec httpd -f -p 5432 -h /data",
    volumes=["data:/data", "/anonymous"],
    ports=["127.0.0.1:5432:5432"],
)
SLEEPER = IDLE | {"image": BUSYBOX}


def deploy(agent, services, **top):
    folder = agent.directory / "shop"
    folder.mkdir(exist_ok=True)
    (folder / ".env").write_text("SECRET=hunter2\n")
    (folder / "compose.yaml").write_text(json.dumps({"services": services, "volumes": {"data": {}}, **top}))
    return agent.run("deploy", str(folder), limit_s=150).stdout


def nightly(script, **keys):
    schedule = {"cron": "0 3 29 2 *", "time_zone": "Europe/Berlin"}
    return service(script, env_file=".env", restart="always", **{"x-encamp": schedule | keys})


def test_runs_get_the_names_secrets_and_volumes_of_their_project(agent, private_engine):
    ensure_busybox(api(private_engine.endpoint))
    web = service("exec sleep 9999", env_file=".env", depends_on=["db"])
    report = 'echo "$$SECRET $$(wget -qO- db:5432/row)"; echo broken >&2; exit 3'
    output = deploy(agent, {"db": DB, "web": web, "report": nightly(report)})
    assert "report  scheduled: 0 3 29 2 * (Europe/Berlin)" in output
    assert {alloc["TaskGroup"] for alloc in agent.allocs("shop")} == {"db", "web"}

    def once(*words):
        return agent.run("once", *words[:-1], "sh", "-c", words[-1], check=False)

    assert once("shop/web", "echo $SECRET; wget -qO- db:5432/row").stdout == "hunter2\nrow\n"
    assert once("shop/db", "cat /data/row /anonymous/row; wget -qO- db:5432/row").stdout == "row\nown\nrow\n"
    for path in ("/data/import", "/anonymous/import"):
        refused = once("shop/db", f"touch {path}")
        assert refused.returncode and '"shop-data"' in refused.stderr and "-volumes" in refused.stderr
    assert once("-volumes", "shop/db", "cat /data/row /anonymous/row").stdout == "row\nown\n"

    assert agent.run("job", "periodic", "force", "-wait", "shop/report", check=False).returncode == 2
    assert "hunter2 row" in agent.run("job", "logs", "shop/report").stdout
    assert "broken" in agent.run("job", "failures", "shop/report").stdout
    assert agent.json("job", "status", "-json", "shop")["Health"] == "healthy"
    wait_for("the alert", lambda: "launch/default/shop/report/failed" in agent.run("alerts", "-json").stdout)

    run_id = agent.run("once", "-detach", "shop/web", "sleep", "9999").stdout.strip()
    deploy(agent, {"db": DB, "web": web | {"environment": {"A": "b"}}, "report": nightly("echo mended")})
    agent.run("job", "periodic", "force", "-wait", "shop/report")
    assert "mended" in agent.run("job", "logs", "shop/report").stdout
    assert len(agent.running(run_id)) == 1
    agent.run("job", "stop", "-purge", "-volumes", "-yes", "shop", limit_s=90)
    assert agent.json("job", "status", "-json") == [] and not api(private_engine.endpoint).containers(
        all=True
    )


def test_following_shows_the_next_runs_from_their_first_line(agent, private_engine, tmp_path):
    ensure_busybox(api(private_engine.endpoint))
    deploy(agent, {"report": nightly("echo first; echo last")})
    agent.run("job", "periodic", "force", "-wait", "shop/report")
    output = tmp_path / "output"
    command = [sys.executable, "-m", "daemon.cli.main", "logs", "-address", f"ipc://{agent.socket}"]
    with (
        output.open("w") as file,
        subprocess.Popen([*command, "-f", "-tail", "1", "shop/report"], stdout=file) as logs,
    ):
        try:
            wait_for("the old run", lambda: "last" in output.read_text(), 60)
            agent.run("job", "periodic", "force", "-wait", "shop/report")
            wait_for("the new run", lambda: output.read_text().count("last") == 2, 60)
        finally:
            logs.kill()
    assert output.read_text().split()[1::2] == ["last", "first", "last"]


@pytest.mark.long
def test_a_project_may_consist_of_a_schedule_alone(agent, private_engine):
    ensure_busybox(api(private_engine.endpoint))
    (agent.directory / "shop").mkdir()
    (agent.directory / "shop/notes").write_text("seed\n")
    for word in ("first", "second"):
        report = nightly(f"echo {word} >>/data/log; cat /notes /data/log") | {
            "volumes": ["data:/data", "./notes:/notes"]
        }
        assert "scheduled" in deploy(agent, {"report": report})
        agent.run("job", "periodic", "force", "-wait", "shop/report")
    assert agent.run("job", "logs", "shop").stdout.split()[1::2] == ["seed", "first", "second"]
    assert "runs by its schedule" in agent.run("job", "why", "shop").stdout
    assert "shop" not in agent.run("alerts").stdout


MESH = """
job "shop" {
  group "db" {
    network { mode = "bridge" }
    service {
      name = "db"
      port = "5432"
      connect {
        sidecar_service {}
      }
    }
    task "db" {
      driver = "docker"
      config {
        image = "%(image)s"
        args  = ["sh", "-c", "echo row >/row; exec httpd -f -p 5432 -h /"]
      }
    }
  }
  group "web" {
    count = 0
    network { mode = "bridge" }
    service {
      name = "web"
      port = "80"
      connect {
        sidecar_service {
          proxy {
            upstreams {
              destination_name = "db"
              local_bind_port  = 15432
            }
          }
        }
      }
    }
    task "web" {
      driver = "docker"
      config { image = "%(image)s" }
    }
  }
}
"""


@pytest.mark.long
def test_a_run_reaches_upstreams_but_is_not_registered(agent, private_engine):
    ensure_busybox(api(private_engine.endpoint))
    agent.run("job", "run", agent.job(MESH % {"image": BUSYBOX}), limit_s=120)
    run_id = agent.run("once", "-detach", "shop/web", "sleep", "9999").stdout.strip()
    wait_for("the run", lambda: agent.running(run_id))
    assert agent.run("once", "shop/web", "wget", "-qO-", "127.0.0.1:15432/row").stdout == "row\n"
    assert "web" not in agent.run("service", "list").stdout


@pytest.mark.long
def test_a_schedule_follows_built_releases_and_their_rollback(make_site):
    site = make_site()
    built = {"build": ".", "network_mode": "host", "command": "cat /content"}
    services = {"web": SLEEPER, "report": built | {"x-encamp": {"cron": "*/3 * * * * * *"}}}

    def await_report(content):
        wait_for(content, lambda: content in site.run("job", "logs", "shop/report", code=None))

    for content in ("first", "second"):
        site.write(content, services)
        site.run("deploy")
        await_report(content)
        assert content in site.run("once", "shop/report")
    site.run("rollback", "-yes", "shop")
    await_report("first")


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")
def test_a_backup_does_not_wait_for_a_run_but_a_restore_or_move_ends_it(make_site, tmp_path):
    site = make_site(nodes=2)
    (tmp_path / "backups").mkdir()
    site.agent.run(
        "backup-target",
        "apply",
        site.agent.job(f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true'),
    )
    backup = {"x-encamp": {"backup": {"target": "nas"}}}
    site.write("", {"db": SLEEPER | {"volumes": ["data:/data"]}}, volumes={"data": {}}, **backup)
    site.run("deploy")

    def start_run():
        words = ("once", "-detach", "-volumes", "shop/db", "sh", "-c", "touch /data/row; exec sleep 9999")
        run_id = site.agent.run(*words).stdout.strip()
        wait_for("the run", lambda: site.agent.running(run_id))
        return run_id

    def assert_ended(run_id):
        assert [alloc["ClientStatus"] for alloc in site.agent.allocs(run_id)] == ["complete"]
        assert "volume" in site.run("job", "status", run_id).partition("Result")[2].splitlines()[0]

    run_id = start_run()
    site.run("volume", "backup", "-job", "shop")
    assert site.agent.running(run_id)
    site.run("volume", "restore", "-job", "shop")
    assert_ended(run_id)
    run_id = start_run()
    without_volume = site.agent.run("once", "-detach", "shop/db", "sleep", "9999").stdout.strip()
    wait_for("the run", lambda: site.agent.running(without_volume))
    site.run("volume", "move", "shop-data")
    assert_ended(run_id)
    wait_for("the end of the stranded run", lambda: not site.agent.running(without_volume))
    wait_for("the project", lambda: site.agent.running("shop"))
    assert "row" in site.run("once", "-volumes", "shop/db", "ls", "/data")


@pytest.mark.long
def test_a_backup_does_not_stop_the_database_under_a_scheduled_run(make_site, tmp_path):
    site = make_site()
    (tmp_path / "backups").mkdir()
    site.agent.run(
        "backup-target",
        "apply",
        site.agent.job(f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true'),
    )
    db = SLEEPER | {
        "command": ["sh", "-c", "touch /data/row; exec httpd -f -p 8099 -h /data"],
        "volumes": ["data:/data"],
    }
    script = "for n in $$(seq 150); do wget -qO- 127.0.0.1:8099/row || exit 1; sleep 0.1; done"
    report = SLEEPER | {"command": ["sh", "-c", script], "x-encamp": {"cron": "@yearly"}}
    backup = {"x-encamp": {"backup": {"target": "nas", "stop_tasks": True}}}
    site.write("", {"db": db, "report": report}, volumes={"data": {}}, **backup)
    site.run("deploy")
    site.run("job", "periodic", "force", "shop/report")
    site.run("volume", "backup", "-job", "shop")
    [run] = site.agent.json("job", "status", "-json", "shop")["Schedules"][0]["Runs"]
    assert run["Outcome"] == "complete", site.run("logs", "-timestamps", "shop/report")


def test_a_scheduled_service_keeps_its_anonymous_volumes_unless_it_is_stateless(agent, private_engine):
    ensure_busybox(api(private_engine.endpoint))
    script = "echo dump >>/backups/all; echo $$(wc -l </backups/all) dumps"
    scheduled = {"kept": nightly(script), "fresh": nightly(script, stateless=True)}
    deploy(agent, {name: keys | {"volumes": ["/backups"]} for name, keys in scheduled.items()})
    for name, last in (("kept", "2 dumps"), ("fresh", "1 dumps")):
        for _ in range(2):
            agent.run("job", "periodic", "force", "-wait", f"shop/{name}")
        assert agent.run("job", "logs", f"shop/{name}").stdout.strip().endswith(last)
    assert agent.run("once", "shop/kept", "cat", "/backups/all").stdout == "dump\ndump\n"
