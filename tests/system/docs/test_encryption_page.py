"""The page about keys keeps its word: its commands and configurations run, on machines with the addresses it names."""

import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.harness import ROOT, Agent, environment, wait_for
from tests.support.machines import network

PAGE = (ROOT / "docs/manual/encryption.md").read_text()
SHELL = re.findall(r"^```shell\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
CONFIGS = {
    "server": 'bind_addr = "0.0.0.0"\nadvertise { rpc = "10.0.0.5" }\nserver { enabled = true }\n'
    'data_dir = "/var/lib/encamp"\nkey_file = "/etc/encamp/cluster.key"\n',
    "node": 'client {\nenabled = true\nservers = ["10.0.0.5:4647"]\n}\n'
    'data_dir = "/var/lib/encamp"\nkey_file = "/etc/encamp/node.key"\n',
}


class Desk:
    """A machine where somebody types what the page says."""

    def __init__(self, directory: Path, prefix: tuple[str, ...]) -> None:
        self.directory = directory
        self.prefix = prefix
        self.lines: list[str] = []
        binary = directory / "bin" / "encamp"
        binary.parent.mkdir(parents=True)
        binary.write_text(f'#!/bin/sh\nexec {sys.executable} -m daemon.cli.main "$@"\n')
        binary.chmod(0o755)
        self.environment = {**environment(), "PATH": f"{binary.parent}:/usr/bin:/bin"}

    def type(self, text: str, code: int = 0) -> str:
        """Run a block; what it exports holds for later ones. Returns what is printed."""
        done = subprocess.run(
            [*self.prefix, "bash", "-ec", "\n".join([*self.lines, text])],
            cwd=self.directory, env=self.environment, capture_output=True, text=True, timeout=60, check=False,
        )  # fmt: skip
        assert done.returncode == code, f"{text}\n{done.stdout}\n{done.stderr}"
        self.lines += [line for line in text.splitlines() if line.startswith("export ")]
        return done.stdout + done.stderr


def configured(directory: Path, name: str, prefix: tuple[str, ...]) -> Agent:
    """An agent with the page's configuration of that name, on a machine of its own."""
    agent = Agent(directory / name, dev=False)
    etc = directory / name / "etc"
    etc.mkdir()
    text = CONFIGS[name].replace("/var/lib/encamp", str(agent.data_dir)).replace("/etc/encamp", str(etc))
    agent.config.write_text(text)
    agent.prefix = prefix
    return agent


@pytest.fixture
def places(tmp_path: Path) -> Iterator[tuple[Agent, Agent, Desk]]:
    with network("10.0.0.5", "10.0.0.9", "10.0.0.7") as net:
        server = configured(tmp_path, "server", net.at("10.0.0.5"))
        node = configured(tmp_path, "node", net.at("10.0.0.9"))
        try:
            yield server, node, Desk(tmp_path / "desk", net.at("10.0.0.7"))
        finally:
            node.clean_up()
            server.clean_up()


def reached(desk: Desk) -> bool:
    """Whether the server answers, and reaches the node over the connection that the node keeps to it."""
    look = "encamp node status -stats $(encamp node status | tail -n 1 | cut -c 1-8)"
    done = subprocess.run(
        [*desk.prefix, "bash", "-ec", "\n".join([*desk.lines, look])],
        cwd=desk.directory, env=desk.environment, capture_output=True, text=True, check=False,
    )  # fmt: skip
    return "Host Resource Utilization" in done.stdout


@pytest.mark.root
def test_the_page_from_top_to_bottom(places: tuple[Agent, Agent, Desk]) -> None:
    server, node, desk = places
    make, ask, manage, bind, *rotation = SHELL
    desk.type(make)

    def deploy(cluster: str | None = None, nodes: str | None = None) -> None:
        """Put key files where they belong, and restart who is concerned."""
        for agent, source, name in ((server, cluster, "cluster.key"), (node, nodes, "node.key")):
            if source is not None:
                shutil.copy(desk.directory / source, agent.directory / "etc" / name)
                if agent.process is not None:
                    agent.stop()
                agent.start(wait=False)

    deploy("keys/cluster.key", "keys/node.key")
    desk.lines = [line for line in ask.splitlines() if line.startswith("export ")]
    wait_for("the node to be ready", lambda: reached(desk), detail=lambda: server.tail() + node.tail())
    desk.type(ask)

    listing, create, revoke = manage.splitlines()
    assert " node " in desk.type(listing)
    desk.type(create)
    key = next(line.split()[0] for line in desk.type(listing).splitlines() if "alice" in line)
    desk.type(revoke.replace("3fa85f64", key))
    refused = desk.type(f"ENCAMP_KEY_FILE=alice.key {listing}", code=1)
    assert "refuses our key" in refused

    assert "keys/node-gpu.key" in desk.type(bind)

    learn, use, forget = rotation
    for commands, cluster, nodes in (
        (learn, "both/cluster.key", "both/public.key"),
        (use, "next.key", None),
        (forget, "new/cluster.key", "new/public.key"),
    ):
        desk.type(commands.replace("/etc/encamp", str(server.directory / "etc")))
        deploy(cluster, nodes)
        folder = "new" if commands is forget else "both"
        desk.lines.append(f"export ENCAMP_KEY_FILE={folder}/operator.key")
        wait_for(
            f"the node after: {commands}", lambda: reached(desk), detail=lambda: server.tail() + node.tail()
        )
        assert len(re.findall(r" node .* valid", desk.type(listing))) == 1
    desk.lines.append("export ENCAMP_KEY_FILE=keys/operator.key")
    assert "does not have the expected server key" in desk.type(listing, code=1)
    secrets = re.findall(r"encamp-\w+-(\S+)", (desk.directory / "both/cluster.key").read_text())
    secrets += re.findall(r"encamp-(?:join|operator)-(\S+)", (desk.directory / "both/node.key").read_text())
    assert len(secrets) == 4
    for agent in (server, node):
        assert not [secret for secret in secrets if secret in agent.log.read_text()]


@pytest.mark.parametrize(
    ("name", "setting"), [("server", "bind_addr"), ("node", "the server 10.0.0.5:4647 is another machine")]
)
def test_without_keys_an_agent_does_not_start(name: str, setting: str, tmp_path: Path) -> None:
    agent = configured(tmp_path, name, ())
    agent.config.write_text(re.sub(r"key_file.*\n", "", agent.config.read_text()))
    agent.start(wait=False)
    assert agent.process is not None
    assert agent.process.wait(30) == 1
    said = agent.tail()
    assert setting in said and "key_file is missing" in said and "encamp operator keygen" in said
