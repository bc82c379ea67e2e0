"""Migrations and broken releases of Compose projects, on a real engine and behind a real route."""

import json
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from tests.support.engine import api
from tests.support.harness import environment, wait_for
from tests.support.images import BUSYBOX, busybox_tar, ensure_busybox, import_image
from tests.support.meanwhile import Meanwhile
from tests.support.own_network import HERE
from tests.system.docs.test_compose_page import (
    agent,
    make_agent,
    private_engine,
    private_runtime_directory,
    pytestmark,
)

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory", "pytestmark"]

HOST = "shop.example.com"
SERVE = "httpd -f -h /w"
AFTER_MIGRATION = {"migrate": {"condition": "service_completed_successfully"}}


def service(script, **keys):
    return {"image": BUSYBOX, "command": ["sh", "-c", script], "stop_signal": "SIGKILL", **keys}


def web(word, program=f"exec {SERVE}", **keys):
    routed = {"route": {"host": HOST, "port": 80, "tls": "none"}}
    script = f"mkdir -p /w; echo {word} >/w/index.html; {program}"
    return service(script, restart="unless-stopped", **{"x-encamp": routed} | keys)


class Shop:
    def __init__(self, agent, engine):
        with closing(api(engine.endpoint)) as client:
            ensure_busybox(client)
        self.agent = agent
        self._submissions = 0

    def run(self, services, *options):
        self._submissions += 1
        folder = self.agent.directory / f"checkout{self._submissions}"
        folder.mkdir()
        whole = {
            "name": "shop",
            "services": services,
            "volumes": {"data": {}},
        }
        (folder / "compose.yaml").write_text(json.dumps(whole))
        done = self.agent.run("job", "run", *options, str(folder / "compose.yaml"), limit_s=150, check=False)
        print(done.stdout, done.stderr)
        return done.returncode, done.stdout + done.stderr

    def serve_routes(self):
        if shutil.which("caddy") is None:
            pytest.skip("needs Caddy")
        self.agent.stop()
        config = next(self.agent.directory.glob("*.hcl"))
        config.write_text(config.read_text().replace("client {", "client {\ningress { enabled = true }", 1))
        self.agent.start()
        [node] = self.agent.json("node", "status", "-json")
        self.agent.run("ingress", "approve", node["ID"])

    def page(self):
        return self.agent.fetch(f"--header 'Host: {HOST}' http://{HERE}/").strip()

    def wait_for_revert(self):
        def is_reverted():
            return "was reverted" in self.agent.run("alerts", check=False).stdout

        wait_for(
            "the revert", is_reverted, 90, lambda: self.agent.run("job", "why", "shop", check=False).stdout
        )


class Visitor(Meanwhile):
    pause_s = 0.1

    def __init__(self, shop):
        super().__init__()
        self._shop = shop
        self.pages = set()

    def step(self):
        self.pages.add(self._shop.page())


@pytest.fixture
def shop(agent, private_engine):
    return Shop(agent, private_engine)


@pytest.mark.long
def test_on_a_terminal_a_project_gets_one_line_for_each_service(shop):
    services = {"migrate": service("true"), "app": service("exec sleep 9999", depends_on=AFTER_MIGRATION)}
    (file := shop.agent.directory / "compose.yaml").write_text(
        json.dumps({"name": "shop", "services": services})
    )
    command = f"{sys.executable} -m daemon.cli.main job run -address ipc://{shop.agent.socket} {file}"
    output = subprocess.check_output(["script", "-qec", command, "/dev/null"], env=environment(), text=True)
    assert "migrate  completed" in output and "valuation" not in output
    assert 'Group "migrate": runs once; it has completed' in shop.agent.run("job", "why", "shop").stdout
    shop.agent.run("job", "stop", "shop")


@pytest.mark.long
def test_a_failed_migration_runs_again_and_a_running_one_is_awaited(shop):
    def project(version, *, has_database=True):
        migration = f"wget -qO- db || exit 1; echo begin {version} >>/data/log; "
        migration += f"until test -e /data/go; do sleep 0.2; done; echo end {version} >>/data/log"
        return {
            "db": service(
                f"mkdir /w; touch /w/index.html; exec {SERVE if has_database else 'sleep 9999'}",
                restart="always",
            ),
            "migrate": service(
                migration, volumes=["data:/data"], depends_on={"db": {"condition": "service_healthy"}}
            ),
            "app": service("exec sleep 9999", restart="always", depends_on=AFTER_MIGRATION),
        }

    exit_code, output = shop.run(project(1, has_database=False))
    assert exit_code == 1 and "has failed (task 'migrate': Exit Code: 1)" in output
    [volume] = shop.agent.json("volume", "list", "-json")
    data = shop.agent.data_dir / volume["HostPath"]
    with ThreadPoolExecutor(2) as commands:
        first = commands.submit(shop.run, project(1))
        wait_for("the first migration", (data / "log").exists, 60)
        second = commands.submit(shop.run, project(2))
        assert "keeps running" in first.result()[1]
        wait_for(
            "the wait", lambda: "is still running" in shop.agent.run("job", "why", "shop", check=False).stdout
        )
        (data / "go").touch()
    exit_code, output = second.result()
    assert exit_code == 0 and 'Group "db": 0 of 1' not in output
    assert (data / "log").read_text().splitlines() == ["begin 1", "end 1", "begin 2", "end 2"]


def test_a_failing_healthcheck_and_a_crash_after_the_deployment_are_rolled_back(shop):
    shop.serve_routes()
    deploy = {"update_config": {"failure_action": "rollback"}}
    healthcheck = {"test": "grep -q good /w/index.html", "interval": "2s", "retries": 2, "start_period": "3s"}
    assert shop.run({"web": web("good", deploy=deploy, healthcheck=healthcheck)})[0] == 0
    exit_code, output = shop.run(
        {"web": web("bad", deploy=deploy, healthcheck=healthcheck)}, "-timeout", "60s"
    )
    assert exit_code == 1 and "reverting the job to version 0" in output
    wait_for("the old page", lambda: shop.page() == "good", 60)
    shop.run({"web": web("crashing", f"timeout 8 {SERVE}; exit 3", deploy=deploy)})
    shop.wait_for_revert()
    wait_for("the old page", lambda: shop.page() == "good", 60)


def test_a_worker_finishes_beside_its_successor_which_then_gets_its_address(shop):
    def release(word):
        script = (
            f"mkdir /w; echo {word} >/w/index.html; hostname -i >/w/address; httpd -h /w; "
            "trap 'until wget -q http://client/done; do sleep 0.2; done; exit' TERM; while sleep 0.2; do :; done"
        )
        worker = service(script, stop_signal="SIGTERM", stop_grace_period="10m")
        client = service(f"mkdir /w; exec {SERVE}")
        return shop.run({"worker": worker, "client": client}, "-timeout", "60s")

    def in_client(command):
        words = ("alloc", "exec", "-i=false", "-task", "client", "-job", "shop", "sh", "-c", command)
        return shop.agent.run(*words, check=False).stdout.strip()

    def page(host, path=""):
        return in_client(f"timeout 2 wget -qO- http://{host}/{path}")

    assert release("one")[0] == 0
    addresses = []
    for old, new in (("one", "two"), ("two", "three")):
        addresses.append(page("worker", "address"))
        in_client("rm -f /w/done")
        exit_code, output = release(new)
        assert exit_code == 0 and 'Still finishing its work: "worker"' in output
        assert (page("worker"), page(addresses[-1])) == (new, old)
        in_client("touch /w/done")
        wait_for("the old addresses", lambda new=new: {page(address) for address in addresses} == {new}, 20)
    assert page("worker", "address") == addresses[0]


def test_a_release_fails_when_the_engine_gives_up_on_the_healthcheck_of_its_image(shop, private_engine):
    with closing(api(private_engine.endpoint)) as client:
        check = "HEALTHCHECK --interval=1s --retries=2 CMD false"
        import_image(client, "shop:unhealthy", busybox_tar(), [check])
    app = service("exec sleep 9999", restart="always")
    assert shop.run({"app": app})[0] == 0
    exit_code, output = shop.run({"app": app | {"image": "shop:unhealthy"}}, "-timeout", "90s")
    assert exit_code == 1 and "HEALTHCHECK is unhealthy" in output


@pytest.mark.parametrize(
    ("replicas", "volumes"),
    [
        (1, []),
        pytest.param(2, [], marks=pytest.mark.long),
        pytest.param(1, ["data:/media"], marks=pytest.mark.long),
    ],
)
def test_no_request_fails_in_an_update_or_a_broken_release(shop, replicas, volumes):
    def release(word, *program):
        deploy = {"replicas": replicas, "update_config": {"order": "start-first"} if volumes else {}}
        app = web(word, *program, deploy=deploy, volumes=volumes, depends_on=AFTER_MIGRATION)
        return shop.run({"migrate": service(f"echo {word}"), "web": app})

    shop.serve_routes()
    assert release("one")[0] == 0
    wait_for("the page", lambda: shop.page() == "one", 30)
    with Visitor(shop) as visitor:
        assert release("two")[0] == 0
        exit_code, output = release("broken", "exit 3")
        assert exit_code == 1 and "has crashed 3 times" in output
        wait_for(
            "the revert",
            lambda: "successful" in shop.agent.run("job", "deployments", "-latest", "shop").stdout,
            60,
        )
    assert visitor.pages == {"one", "two"}


@pytest.mark.long
def test_a_new_image_on_a_shared_volume_is_rolled_back_only_if_a_service_says_so(shop, private_engine):
    with closing(api(private_engine.endpoint)) as client:
        import_image(client, "shop:2", busybox_tar(), ["ENV RELEASE=2"])

    def release(image, program, **web_keys):
        shared = {"image": image, "restart": "always", "volumes": ["data:/media"]}
        services = {
            "web": service(program, **shared, **web_keys),
            "worker": service("exec sleep 9999", **shared),
        }
        return shop.run(services)

    assert release(BUSYBOX, "exec sleep 9999")[0] == 0
    exit_code, output = release("shop:2", "exit 3")
    assert exit_code == 1 and 'the new image of "web" and "worker"' in output
    assert "No instance works now in: web." in output
    assert "add -yes" in shop.agent.run("rollback", "shop", check=False).stderr
    for text in (output, shop.agent.run("alerts", check=False).stdout):
        assert "`encamp rollback shop`" in text and "`encamp volume restore shop-data`" in text
    _, output = release("shop:2", "exit 4", deploy={"update_config": {"failure_action": "rollback"}})
    assert "reverting the job to version 0" in output
