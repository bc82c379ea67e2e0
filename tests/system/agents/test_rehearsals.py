"""Rehearsals of a Compose project with PostgreSQL, on a real engine and with real backups."""

import contextlib
import json
import shutil
import socket
import subprocess
import sys
from contextlib import closing

import pytest

from tests.support.engine import api
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX, POSTGRES, ensure_busybox, import_image, postgres_image
from tests.support.own_network import HERE
from tests.system.agents.test_compose_releases import service
from tests.system.docs import test_compose_page
from tests.system.docs.test_compose_page import make_agent, private_engine, private_runtime_directory

__all__ = ["make_agent", "private_engine", "private_runtime_directory"]
pytestmark = [
    *test_compose_page.pytestmark,
    pytest.mark.skipif(not shutil.which("restic"), reason="needs restic"),
]


class Shop:
    def __init__(self, agent, engine):
        self.agent = agent
        self.engine = api(engine.endpoint)
        ensure_busybox(self.engine)
        self.folder = agent.directory / "shop"
        self.folder.mkdir()
        (self.folder / ".env").write_text("SECRET=hunter2\n")
        (agent.directory / "backups").mkdir()
        agent.run(
            "backup-target",
            "apply",
            agent.job(f'name = "nas"\nrepository = "{agent.directory}/backups"\nlocal = true'),
        )

    def write(self, services, **backup):
        project = {
            "services": services,
            "volumes": {"data": {}},
            "x-encamp": {"backup": {"target": "nas"} | backup},
        }
        (self.folder / "compose.yaml").write_text(json.dumps(project))
        return str(self.folder / "compose.yaml")

    def deploy(self, services, **backup):
        self.write(services, **backup)
        self.agent.run("deploy", str(self.folder), limit_s=150)

    def shell(self, group, line):
        return self.agent.run(
            "alloc", "exec", "-job", "shop", "-group", group, "sh", "-c", line
        ).stdout.strip()

    def back_up(self):
        self.agent.run("volume", "backup", "-job", "shop", limit_s=90)

    def rehearse(self, *options, code):
        before = self.inventory()
        result = self.agent.run(
            "job", "rehearse", "-timeout", "90s", *options, "shop", check=False, limit_s=150
        )
        output = result.stdout + result.stderr
        print(output)
        assert result.returncode == code, output
        assert self.inventory() == before
        return output

    def inventory(self):
        jobs = [job["ID"] for job in self.agent.json("job", "status", "-json")]
        volumes = sorted(volume["Name"] for volume in self.agent.json("volume", "list", "-json"))
        containers = sorted(container["Id"] for container in self.engine.containers())
        return jobs, volumes, containers


@pytest.fixture
def agent(private_engine, make_agent, tmp_path):
    roots = f'host_volume_roots = ["{tmp_path}/stacks"]'
    return test_compose_page.start_agent(private_engine, make_agent, tmp_path, roots)


@pytest.fixture
def shop(agent, private_engine):
    shop = Shop(agent, private_engine)
    with closing(shop.engine):
        yield shop


def acting(keys, **actions):
    return keys | {"x-encamp": {"actions": {name: ["sh", "-c", line] for name, line in actions.items()}}}


FILES = service("exec httpd -f -p 80 -h /data", volumes=["data:/data"], ports=["8080:80"])
#: prints how each attempt went. Production reaches all of them.
PROBE = """
for place in $$PLACES; do
  timeout 3 nc -w 2 $${place%:*} $${place#*:} -e true >/dev/null 2>&1 && r="$$r open" || r="$$r closed"
done
echo attempts:$$r
echo "own: $$(wget -qO- files/row) $$SECRET $$(cat /photos/one) $$(ls /secrets | grep -c sock)"
echo "names: $$(nslookup -type=a files.service.encamp | grep -c ^Name)"
echo copy >/photos/one
"""
MAIL = "import socket, time; listener = socket.create_server(('', 2525), backlog=99); time.sleep(400)"


def test_a_copy_has_the_data_and_the_secrets_and_reaches_only_itself(shop, agent, tmp_path):
    photos = tmp_path / "stacks/library/photos"
    photos.mkdir(parents=True)
    (photos / "one").write_text("photo")
    [node] = agent.json("node", "status", "-json")
    volume = f'name = "library"\nnode_id = "{node["ID"]}"\nhost_path = "{photos.parent}"\nbackup {{ target = "nas" }}'
    agent.run("volume", "register", agent.job(volume))
    web = service("exec sleep 9999", env_file=".env", volumes=[f"{photos}:/photos"])
    shop.deploy({"files": FILES, "web": web})
    files = shop.shell("files", "echo old >/data/row; hostname -i")
    gateway = shop.shell("web", "ip route | awk '/default/ {print $3}'")
    places = f"{gateway}:2525 {HERE}:2525 {HERE}:8080 {files}:80"
    web = acting(web | {"environment": {"PLACES": places}}, probe=PROBE, fail="echo no orders; exit 3")
    shop.deploy({"files": FILES, "web": web})
    shop.back_up()
    agent.run("volume", "backup", "library")
    shop.shell("files", "echo new >/data/row")
    with subprocess.Popen([*agent.prefix, sys.executable, "-c", MAIL]) as mail:
        try:
            real = ("job", "action", "-job", "shop", "-group", "web", "probe")
            wait_for("the listener", lambda: "open open open open" in agent.run(*real).stdout, 30)
            assert "names: 1" in agent.run(*real).stdout
            (photos / "one").write_text("edited")
            output = shop.rehearse("-action", "probe", code=0)
        finally:
            mail.kill()
    assert "attempts: closed closed closed closed" in output
    assert "names: 0" in output
    assert "own: old hunter2 photo 0" in output
    assert (photos / "one").read_text() == "edited"
    assert "Last Started" in agent.run("volume", "backups", "shop-data").stdout


@pytest.mark.long
def test_what_fails_a_rehearsal_and_what_outlasts_its_command(shop, agent, tmp_path):
    shared = tmp_path / "stacks/shared"
    shared.mkdir()
    files = acting(FILES | {"volumes": ["data:/data", f"{shared}:/shared:ro"]}, fail="echo no orders; exit 3")
    shop.deploy({"files": files})
    assert "no backup" in shop.rehearse(code=1)
    shop.back_up()
    assert '"shop-data" is empty' in shop.rehearse(code=1)
    shop.shell("files", "echo row >/data/row")
    shop.back_up()
    output = shop.rehearse("-action", "fail", code=1)
    assert "exit code 3" in output and "no orders" in output
    with socket.socket(socket.AF_UNIX) as listener, contextlib.chdir(shared):
        listener.bind("control")
        assert "control is a socket" in shop.rehearse(code=1)
    (shared / "control").unlink()

    before = shop.inventory()
    words = [
        sys.executable,
        "-m",
        "daemon.cli.main",
        "job",
        "rehearse",
        "-address",
        f"ipc://{agent.socket}",
        "shop",
    ]
    with subprocess.Popen(words) as command:
        wait_for("the copy", lambda: len(shop.engine.containers()) > len(before[2]), 60)
        command.kill()
    assert "rehearsal" not in agent.run("service", "list").stdout
    assert "passed" in agent.run("job", "rehearse", "-status", "shop", limit_s=90).stdout
    assert shop.inventory() == before
    assert not list(agent.data_dir.rglob("row"))[1:]


JOB_FILE = """
job "shop" {
  group "web" {
    update {
      min_healthy_time = "1s"
      healthy_deadline = "20s"
    }
    network {
      port "http" {
        static = 8080
        to     = 80
      }
    }
    volume "data" {
      type   = "host"
      source = "data"
    }
    service {
      name = "web"
      port = "http"
      check {
        type     = "http"
        path     = "/%s"
        interval = "1s"
        timeout  = "1s"
      }
    }
    task "web" {
      driver      = "docker"
      kill_signal = "SIGKILL"
      config {
        image = "%s"
        args  = ["sh", "-c", "touch /data/$WORD; exec httpd -f -p 80 -h /data"]
        ports = ["http"]
      }
      template {
        data        = "WORD={{ with nomadVar \\"nomad/jobs/shop\\" }}{{ .word }}{{ end }}"
        destination = "secrets/env"
        env         = true
      }
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
    }
  }
}
"""


@pytest.mark.long
def test_the_checks_of_a_job_file_ask_the_copy_and_not_the_job(shop, agent):
    agent.run("var", "put", "nomad/jobs/shop", "word=hunter2")
    agent.run("volume", "create", agent.job('name = "data"\nbackup { target = "nas" }'))
    agent.run("job", "run", agent.job(JOB_FILE % ("hunter2", BUSYBOX)), limit_s=90)
    shop.shell("web", "echo row >/data/old")
    agent.run("volume", "backup", "data")
    shop.shell("web", "echo row >/data/new")
    shop.rehearse(code=0)
    output = shop.rehearse("-file", agent.job(JOB_FILE % ("new", BUSYBOX)), code=1)
    assert "web failed" in output and "404" in output


def sql(line):
    return f'psql -h db -v ON_ERROR_STOP=1 -tAc "{line}"'


def with_postgres(migration):
    check = {"test": ["CMD", "pg_isready", "-h", "127.0.0.1"], "interval": "1s", "retries": 30}
    db = {
        "image": POSTGRES,
        "volumes": ["data:/var/lib/postgresql/data"],
        "healthcheck": check,
        "stop_signal": "SIGINT",
    }
    migrate = service(sql(migration), depends_on={"db": {"condition": "service_healthy"}}) | {
        "image": POSTGRES
    }
    migrated = {"migrate": {"condition": "service_completed_successfully"}}
    web = service("echo up >/index.html; exec httpd -f -p 80 -h /", ports=["8080:80"], depends_on=migrated)
    count = sql("select 'orders: ' || count(*) from orders")
    return {"db": acting(db, count=count), "migrate": migrate, "web": web}


@pytest.mark.long
def test_a_database_passes_unless_it_is_corrupt_or_cannot_be_migrated(shop, agent):
    import_image(shop.engine, POSTGRES, *postgres_image())
    shop.deploy(with_postgres("create table if not exists orders (number int)"))
    shop.shell("db", sql("insert into orders values (1), (1)"))
    shop.back_up()
    wait_for("the shop", lambda: agent.fetch(f"http://{HERE}:8080").strip() == "up", 60)
    requests = f"while true; do curl -sf -m 10 --noproxy '*' {HERE}:8080 || echo failed; sleep 0.2; done"
    with subprocess.Popen(
        [*agent.prefix, "sh", "-c", requests], stdout=subprocess.PIPE, text=True
    ) as visitor:
        try:
            assert "orders: 2" in shop.rehearse("-action", "count", code=0)
            output = shop.rehearse(
                "-file", shop.write(with_postgres("create unique index on orders (number)")), code=1
            )
            assert "the migration migrate failed" in output and "duplicated" in output
            output = shop.rehearse(
                "-action", "count", "-file", shop.write(with_postgres("delete from orders")), code=0
            )
            assert "orders: 0" in output
        finally:
            visitor.kill()
        assert set(visitor.stdout.read().split()) == {"up"}
    assert shop.shell("db", sql("select count(*) from orders")) == "2"
    assert "rehearsal" not in agent.run("alerts").stdout

    shop.shell("db", "echo garbage >$PGDATA/PG_VERSION")
    agent.run("volume", "backup", "-job", "shop", limit_s=90, check=False)
    agent.run("job", "stop", "shop", limit_s=90)
    wait_for("the end of its containers", lambda: not shop.engine.containers(), 60)
    output = shop.rehearse(code=1)
    assert "db failed" in output and "not a valid data directory" in output
