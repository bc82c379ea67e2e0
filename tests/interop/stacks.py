"""Runs one story under Docker Compose and under encamp, and compares what it observes.

A story is a function of a `Site`, marked `@compared`. Both sites use one engine, which runs in a network namespace with
the test and has a neighbour on a cable. Import the fixtures of `__all__` into the module with the stories.
"""

import shutil
import subprocess
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from tests.interop.conftest import installed
from tests.support import images
from tests.support.agent_fixtures import BOTH_ROLES
from tests.support.compose_projects import write
from tests.support.engine import Dockerd, api, end_private, sweep, why_no_engine
from tests.support.harness import wait_for
from tests.support.own_network import HERE, neighbour, own_network

__all__ = ["compose", "encamp", "engine", "loopback_only"]
LIMIT_S = 180
#: the variables of every project, besides SOCKET.
IMAGES = {name: getattr(images, name) for name in ("BUSYBOX", "REDIS", "NGINX", "POSTGRES", "TRAEFIK")}


def execute(*words, **more):
    return subprocess.run(
        words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=LIMIT_S, **more
    )


class Site:
    """A machine with projects. A subclass has `_up`, `_containers`, `restart`, `down` and `create_network`."""

    def __init__(self, engine, folder):
        self.engine, self.client, self.folder = engine, engine.client, folder
        self.observed, self.projects = [], {}
        #: the output of the last `up`.
        self.said = ""

    def write(self, project, text=None, **variables):
        """Returns the project's file. In `text`, a line `--- PATH` begins a further file; None: keep the files."""
        folder = self.projects[project] = self.folder / project
        if text is not None:
            write(folder, text)
        variables = IMAGES | {"SOCKET": self.engine.socket} | variables
        (folder / ".env").write_text("".join(f"{name}={value}\n" for name, value in variables.items()))
        return str(folder / "compose.yaml")

    def up(self, project, text=None, *, fails=False, **variables):
        """Start or update a project."""
        self.write(project, text, **variables)
        done = self._up(project)
        self.said = done.stdout + done.stderr
        assert bool(done.returncode) == fails, self.said

    def inspect(self, name):
        """The running container of `PROJECT/SERVICE`."""
        found = wait_for(name, lambda: self._containers(*name.split("/")), 60, lambda: self.said)
        return self.client.inspect_container(found[0]["Id"])

    def running(self, project, *services):
        """Those of the services that have not ended."""
        return [each for each in services if self._containers(project, each)]

    def sh(self, name, script):
        """The standard output of a script in that container."""
        made = self.client.exec_create(self.inspect(name)["Id"], ["sh", "-c", script], stderr=False)
        return self.client.exec_start(made).decode().strip()

    def outside(self, script):
        """The standard output of a script on the neighbour."""
        return execute(
            "nsenter", f"--net={self.engine.neighbour}", "busybox", "sh", "-c", script
        ).stdout.strip()

    def get(self, port, host="any"):
        """The page at a port of this machine, as the neighbour gets it; or the status of an error; or ""."""
        said = self.outside(f"timeout 5 wget -qO- --header 'Host: {host}' http://{HERE}:{port}/ 2>&1")
        return said.partition("HTTP/1.1 ")[2][:3] if said.startswith("wget:") else said

    def observe(self, value):
        """Record a value that both sites must agree on."""
        self.observed.append(value)
        return value

    def expect(self, value, probe, *arguments):
        """Wait until `probe(*arguments)` has this value."""
        what = f"{value!r} from {arguments} under {type(self).__name__}"
        wait_for(
            what, lambda: probe(*arguments) == value, 60, lambda: f"got {probe(*arguments)!r}\n{self.said}"
        )
        self.observe(value)

    def clear(self):
        """Leave only the images on the engine."""
        sweep(self.client)
        self.client.prune_networks()
        for each in self.client.volumes()["Volumes"] or ():
            self.client.remove_volume(each["Name"])


class Compose(Site):
    def command(self, project, *words, check=True):
        env = {"HOME": str(self.folder), "DOCKER_HOST": self.engine.endpoint}
        done = execute(installed("docker-compose"), *words, env=env, cwd=self.projects[project])
        assert not (check and done.returncode), done.stderr
        return done

    def _up(self, project):
        return self.command(project, "up", "--detach", check=False)

    def _containers(self, project, service):
        labels = [f"com.docker.compose.project={project}", f"com.docker.compose.service={service}"]
        return self.client.containers(filters={"label": labels})

    def restart(self, project):
        self.command(project, "restart")

    def down(self, project):
        self.command(project, "down")

    def create_network(self, name):
        self.client.create_network(name)


class Encamp(Site):
    agent = None

    def _up(self, project):
        return self.agent.run(
            "job", "run", str(self.projects[project] / "compose.yaml"), check=False, limit_s=LIMIT_S
        )

    def _containers(self, project, service):
        return self.client.containers(
            filters={"label": [f"encamp.job_id={project}", f"encamp.task_name={service}"]}
        )

    def running(self, project, *services):
        living = (
            each for each in self.agent.allocs(project) if each["ClientStatus"] in ("pending", "running")
        )
        return sorted({each["TaskGroup"] for each in living} & set(services), key=services.index)

    def restart(self, project):
        self.agent.run("job", "restart", "-yes", project, limit_s=LIMIT_S)

    def down(self, project):
        self.agent.run("job", "stop", "-yes", project, limit_s=LIMIT_S)

    def create_network(self, name):
        """A segment exists as soon as it has a member."""


def compared(story):
    """The test of a story."""

    def test(compose, encamp):
        story(compose)
        compose.clear()
        story(encamp)
        assert encamp.observed == compose.observed != []

    return test


@pytest.fixture(scope="module")
def loopback_only():
    """Replaces the namespace of each test by one for the module."""
    if reason := why_no_engine():
        pytest.skip(reason)
    with own_network():
        yield


@pytest.fixture(scope="module")
def engine(loopback_only):
    engine = Dockerd(Path(tempfile.mkdtemp(prefix="encamp-eng-")))
    try:
        engine.start()
        with neighbour() as engine.neighbour, closing(api(engine.endpoint)) as engine.client:
            images.ensure_busybox(engine.client)
            images.ensure_redis(engine.client)
            images.import_servers(engine.client, installed("traefik"))
            yield engine
    finally:
        end_private(engine)


@pytest.fixture
def compose(engine, tmp_path):
    site = Compose(engine, tmp_path / "compose")
    yield site
    site.clear()


@pytest.fixture
def encamp(engine, tmp_path, make_agent):
    site = Encamp(engine, tmp_path / "encamp")
    settings = f'endpoint = "{engine.endpoint}"\nextra_labels = ["*"]\nvolumes {{ enabled = true }}'
    # outside the ranges that the engine gives to Compose's networks
    client = 'client {\nnetwork_interface = "cable0"\nbridge_network_subnet = "10.97.0.0/24"'
    config = BOTH_ROLES.replace("client {", client) + f'plugin "docker" {{\nconfig {{\n{settings}\n}}\n}}'
    site.agent = make_agent(config, dev=False)
    site.agent.start()
    yield site
    try:
        # the agent removes its bridge with the last allocation
        site.agent.run("node", "drain", "-self", "-enable", "-force", "-yes", limit_s=LIMIT_S)
        wait_for("the bridge to go", lambda: execute("ip", "link", "show", "encamp").returncode, LIMIT_S)
    finally:
        site.agent.clean_up()
        site.clear()
        shutil.rmtree(site.agent.data_dir, ignore_errors=True)
