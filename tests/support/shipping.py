"""A cluster whose nodes have engines of their own, a registry that all engines see, and a laptop that builds."""

import json
import os
import re
import subprocess
import sys
from contextlib import ExitStack
from functools import partial

import pytest

from contrib.cluster import local
from tests.support.engine import new_engine
from tests.support.harness import environment, wait_for
from tests.support.images import BUSYBOX

REGISTRY = "127.0.0.1:5000"
IDLE = {"command": "sleep 9999", "network_mode": "host", "stop_signal": "SIGKILL", "restart": "always"}
_NODE = 'client {\n enabled = true\n servers = ["%s"]\n}\n'
_PLUGIN = 'plugin "docker" {\n config {\n endpoint = "%s"\n gc { image_delay = "1s" }\n }\n}\n'


class Engine:
    """Each has a network namespace, and so a loopback interface, of its own."""

    def __init__(self, dockerd):
        self.endpoint = dockerd.endpoint
        self.inside = ("nsenter", f"--net=/proc/{dockerd._pid('dockerd')}/ns/net")
        subprocess.run([*self.inside, "ip", "link", "set", "lo", "up"], check=True)

    def docker(self, *words, check=True, stdin=None):
        env = os.environ | {"DOCKER_HOST": self.endpoint}
        done = subprocess.run(
            ["docker", *words], env=env, input=stdin, capture_output=True, text=True, check=False
        )
        assert not (check and done.returncode), done.stderr
        return done.stdout.strip() if not done.returncode else None

    def build(self, name, content, folder):
        write_context(folder, content)
        self.docker("build", "--quiet", f"--tag={name}", str(folder))

    def content_of(self, image):
        """None: the engine has no such image."""
        return self.docker(
            "run", "--rm", "--pull=never", "--network=none", image, "cat", "/content", check=False
        )

    def containers(self):
        """(allocation id, container id) of those that run."""
        listed = self.docker("ps", '--format={{.Label "encamp.alloc_id"}} {{.ID}}')
        return [tuple(line.split()) for line in listed.splitlines() if len(line.split()) == 2]

    def kept_tags(self):
        return [
            tag
            for tag in self.docker("images", "--format={{.Repository}}:{{.Tag}}").split()
            if "invalid" in tag
        ]


def write_context(folder, content):
    folder.mkdir(exist_ok=True)
    (folder / "Dockerfile").write_text(f"FROM {BUSYBOX}\nCOPY content /content\n")
    (folder / "content").write_text(content)


class Site:
    def __init__(self, stack, make_agent, folder, nodes=1):
        """n1 is also the server."""
        self._stack = stack
        self._folder = folder
        self.project = folder / "shop"
        self.laptop = self._engine()
        self.engines = {f"n{number}": self._engine() for number in range(1, nodes + 1)}
        plugins = {
            name: f'name = "{name}"\n' + _PLUGIN % engine.endpoint for name, engine in self.engines.items()
        }
        self.agents = {}

        def start(name, config, **options):
            agent = self.agents[name] = make_agent(config, name=name, **options)
            return agent.start()

        self.agent = start("n1", plugins.pop("n1"))
        address = re.search(r"tcp://(127\.0\.0\.1:\d+)", self.agent.log.read_text())[1]
        for name, config in plugins.items():
            start(name, config + _NODE % address, dev=False)
        wait_for("all nodes", lambda: len(self.agent.json("node", "status", "-json")) == nodes)

    def _engine(self):
        engine = Engine(self._stack.enter_context(new_engine(own_network=True)))
        config = {
            "version": "0.1",
            "storage": {
                "filesystem": {"rootdirectory": str(self._folder / "registry")},
                "delete": {"enabled": True},
            },
            "http": {"addr": REGISTRY},
        }
        (self._folder / "registry.yml").write_text(json.dumps(config))
        words = [*engine.inside, "docker-registry", "serve", str(self._folder / "registry.yml")]
        quiet = subprocess.DEVNULL
        registry = self._stack.enter_context(subprocess.Popen(words, stdout=quiet, stderr=quiet))
        self._stack.callback(registry.kill)
        probe = [*engine.inside, "busybox", "wget", "-qO-", f"http://{REGISTRY}/v2/"]
        wait_for(
            "the registry", lambda: subprocess.run(probe, capture_output=True, check=False).returncode == 0
        )
        return engine

    def publish(self, name, content):
        """Somebody else pushes an image to the registry."""
        self.laptop.build(name, content, self._folder / "elsewhere")
        self.laptop.docker("push", name)
        self.laptop.docker("rmi", name)

    def write(self, code, services, **top):
        write_context(self.project, code)
        (self.project / "compose.yaml").write_text(json.dumps({"services": services, **top}))

    def run(self, *words, code=0, engine=None, reaches_loopback=True):
        """A command in the project's folder, with the laptop's engine or another. Returns all of its output."""
        engine = engine or self.laptop
        env = environment() | {"ENCAMP_ADDR": f"ipc://{self.agent.socket}", "DOCKER_HOST": engine.endpoint}
        prefix = engine.inside if reaches_loopback else ()
        command = [*prefix, sys.executable, "-m", "daemon.cli.main", *words]
        done = local.execute(command, env=env, cwd=self.project, timeout=180)
        output = done.stdout + done.stderr
        assert code in (None, done.returncode), f"{' '.join(words)}: exit {done.returncode}\n{output}"
        self.code = done.returncode
        return output

    def version(self, job="shop"):
        return self.agent.json("job", "history", "-json", job)[0]["Version"]

    def running(self, job="shop"):
        """(group, version of the job, content) of each container, as the engines have it."""
        allocs = {alloc["ID"]: alloc for alloc in self.agent.allocs(job)}
        seen = []
        for engine in self.engines.values():
            for alloc_id, container in engine.containers():
                content = engine.docker("exec", container, "cat", "/content", check=False)
                if alloc_id in allocs and content is not None:
                    seen.append((allocs[alloc_id]["TaskGroup"], allocs[alloc_id]["JobVersion"], content))
        return sorted(seen)

    def contents(self, job="shop"):
        return {group: content for group, _, content in self.running(job)}


@pytest.fixture
def make_site(make_agent, tmp_path):
    with ExitStack() as stack:
        yield partial(Site, stack, make_agent, tmp_path)
