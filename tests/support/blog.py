"""A Compose project like that of docs/manual/deploy.md, on an agent with ACLs, an engine, a registry and backups.

It uses fixed ports, so it needs a network namespace of its own.
"""

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

from tests.support.engine import new_engine
from tests.support.harness import Agent, wait_for
from tests.support.images import BUSYBOX

PROGRAMS = ("docker-registry", "caddy", "restic", "git")
HOST = "blog.example.com"
REGISTRY = "127.0.0.1:5000"
APP_IMAGE, DB_IMAGE = f"{REGISTRY}/app:1", f"{REGISTRY}/db:17"
PROJECT = """
name: shop-blog
x-encamp:
  backup: {target: nas}
x-app: &app
  image: %(app)s
  init: true
  env_file: .env
services:
  db:
    image: %(db)s
    init: true
    restart: unless-stopped
    command: sh -c 'echo rows > /data/table; exec sleep 9999'
    volumes: ["data:/data"]
  migrate:
    <<: *app
    command: "true"
  web:
    <<: *app
    restart: unless-stopped
    command: sh -c 'echo %(greeting)s > /tmp/index.html; echo Listening; exec httpd -fp 8000 -h /tmp'
    depends_on:
      migrate: {condition: service_completed_successfully}
    x-encamp:
      route: {host: %(host)s, port: 8000, tls: none}
  forget:
    <<: *app
    command: sh -c 'test -n "$$KEEP_DAYS" || { echo KeyError KEEP_DAYS >&2; exit 1; }'
    x-encamp: {cron: "0 3 1 1 *"}
volumes:
  data:
"""


class Blog:
    """A Compose project in the restricted namespace `shop`, whose images are in the test's own registry."""

    def __init__(self, agent: Any, endpoint: str, folder: Path) -> None:
        self.agent = agent
        self.endpoint = endpoint
        self.folder = folder

    def publish(self, image: str, label: str) -> None:
        docker = ["docker", "-H", self.endpoint]
        dockerfile = f"FROM {BUSYBOX}\nENV RELEASE={label} IMAGE={image}\n"
        subprocess.run([*docker, "build", "-qt", image, "-"], input=dockerfile, text=True, check=True)
        wait_for(
            "the push", lambda: subprocess.run([*docker, "push", "-q", image], check=False).returncode == 0
        )

    def deploy(self, greeting: str) -> str:
        """Returns the commit."""
        values = {"app": APP_IMAGE, "db": DB_IMAGE, "host": HOST, "greeting": greeting}
        (self.folder / "compose.yaml").write_text(PROJECT % values)
        (self.folder / ".env").write_text("SECRET_KEY=first\n")
        git = ["git", "-C", str(self.folder), "-c", "user.name=ada", "-c", "user.email=ada@example.com"]
        for words in (["init", "-q"], ["add", "."], ["commit", "-qm", greeting]):
            subprocess.run([*git, *words], check=True)
        self.agent.run(
            "deploy", "-token", self.agent.token, "-namespace", "shop", str(self.folder), limit_s=180
        )
        return subprocess.check_output([*git, "rev-parse", "HEAD"], text=True)[:12]

    def greeting(self) -> str:
        with urlopen(
            Request("http://127.0.0.1:8080/index.html", headers={"Host": HOST}), timeout=10
        ) as response:
            return str(response.read().decode().strip())


@contextmanager
def _registry(directory: Path) -> Iterator[None]:
    storage = {"filesystem": {"rootdirectory": str(directory / "registry")}}
    config = directory / "registry.yml"
    config.write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": REGISTRY}}))
    quiet = subprocess.DEVNULL
    with subprocess.Popen(["docker-registry", "serve", config], stdout=quiet, stderr=quiet) as registry:
        try:
            yield
        finally:
            registry.kill()


@contextmanager
def blog_site(directory: Path) -> Iterator[Blog]:
    """The project is not deployed yet. Its agent has `token`, for management, and `http`, the address of its API."""
    with ExitStack() as stack:
        endpoint = stack.enter_context(new_engine()).endpoint
        stack.enter_context(_registry(directory))
        plugin = f'plugin "docker" {{\nconfig {{ endpoint = "{endpoint}" }}\n}}'
        agent: Any = Agent(directory / "agent", f"acl {{ enabled = true }}\n{plugin}")
        stack.callback(agent.clean_up)
        agent.start()
        agent.token = agent.json("acl", "bootstrap", "-json")["SecretID"]
        agent.http = re.findall(r"HTTP API listening on http://([\d.:]+)", agent.log.read_text())[-1]
        for folder in ("blog", "nas"):
            (directory / folder).mkdir()
        for kind, text in (
            ("backup-target", f'name = "nas"\nrepository = "{directory}/nas"'),
            ("namespace", f'name = "shop"\nrestricted = true\nroute_hosts = ["{HOST}"]'),
        ):
            agent.run(kind, "apply", "-token", agent.token, "-", stdin=text)
        blog = Blog(agent, endpoint, directory / "blog")
        for image in (APP_IMAGE, DB_IMAGE):
            blog.publish(image, "one")
        yield blog
