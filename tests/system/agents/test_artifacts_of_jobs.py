"""Artifacts on a real agent: a program from an archive, settings from a repository, and a wrong checksum."""

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.support.agent_fixtures import BOTH_ROLES, WITH_RAW_EXEC
from tests.support.artifactkit import tarball
from tests.support.harness import Agent, wait_for, with_word
from tests.support.jobs import service
from tests.support.webkit import Web, git_server, repository, serving

JOB = """
job "shop" {
  group "web" {
    count = COUNT
    restart {
      attempts = 20
      delay    = "1s"
    }
    update { max_parallel = 0 }
    task "server" {
      driver = "raw_exec"
      config { command = "local/bin/serve" }
      artifact {
        source = "WEB/serve.tgz"
        options { checksum = "sha256:SUM" }
      }
      artifact {
        source      = "git::GIT/repo"
        destination = "local/conf"
        options { ref = "v1" }
      }
      resources {
        cpu    = 20
        memory = 32
      }
    }
  }
}
"""
PROGRAM = tarball(
    ("bin/serve", b"#!/bin/sh\necho serving with $(cat local/conf/file)\nexec sleep 600\n"), mode=0o755
)


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Agent]:
    agent = Agent(tmp_path_factory.mktemp("artifacts") / "agent")
    try:
        yield agent.start()
    finally:
        agent.clean_up()


def test_a_program_and_its_settings_are_downloaded_once_for_all_instances(
    agent: Agent, tmp_path: Path
) -> None:
    repository(tmp_path / "repo")
    with serving(Web({"/serve.tgz": PROGRAM})) as web, git_server(tmp_path) as repositories:
        text = JOB.replace("WEB", web.url).replace("GIT", repositories.url).replace("COUNT", "3")
        wrong = agent.job(text.replace("SUM", "0" * 64))
        agent.run("job", "run", "-detach", wrong)

        def why() -> str:
            return agent.run("job", "why", "shop", check=False).stdout

        wait_for("the reason", lambda: "has the sha256 checksum" in why(), detail=why)
        # other words in the URL, because the instances that are replaced may still try
        text = text.replace("serve.tgz", "serve.tgz?good")
        good = agent.job(text.replace("SUM", hashlib.sha256(PROGRAM).hexdigest()))
        plan = agent.run("job", "plan", good, check=False).stdout
        assert "Artifact" in plan and "Options[checksum]" in plan and "forces create/destroy update" in plan
        agent.run("job", "run", "-detach", good)
        wait_for("three instances", lambda: len(agent.running("shop")) == 3, detail=agent.tail)

        def output() -> str:
            return agent.run("job", "logs", "shop", check=False).stdout

        wait_for("its output", lambda: "serving with one" in output())
        assert web.paths.count("/serve.tgz?good") == 1
        shown = json.loads(agent.run("job", "inspect", "shop").stdout)["Job"]["TaskGroups"][0]["Tasks"][0]
        assert [each["Source"].rpartition("/")[2] for each in shown["Artifacts"]] == [
            "serve.tgz?good",
            "repo",
        ]
        agent.run("job", "stop", "-detach", "shop")
        wait_for("the end", lambda: not agent.running("shop"))


def has_ended(process: psutil.Process) -> bool:
    """Also when it is dead and its new parent, which may be this process, has not asked how it ended."""
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def test_a_download_ends_with_its_agent_and_begins_again_with_the_next_one(make_agent) -> None:
    roles = BOTH_ROLES.replace("client {", "client {\n  artifact { allow_loopback = true }")
    agent = make_agent(roles + WITH_RAW_EXEC, dev=False).start()
    with serving(Web({"/file": lambda handler: handler.server.over.wait(100) and None})) as web:
        task = f'artifact {{ source = "{web.url}/file" }}'
        agent.run("job", "run", "-detach", agent.job(service("patient", task=task)))
        wait_for("the download", lambda: web.asked)
        assert agent.process is not None
        children = psutil.Process(agent.process.pid).children()
        (process,) = with_word("daemon.fetch", children)
        agent.kill()
        wait_for("its end", lambda: has_ended(process))
        web.pages["/file"] = b"here"
        agent.start()
        (alloc,) = wait_for("the task", lambda: agent.running("patient"), detail=agent.tail)
        folder = agent.data_dir / "alloc" / alloc["ID"] / "t"
        assert (folder / "local/file").read_text() == "here"
        assert [path.name for path in (folder / "private").iterdir()] == ["artifacts"]
        agent.run("job", "stop", "-yes", "patient")
