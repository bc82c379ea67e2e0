"""The manual's page about clusters, done as it says: its commands against real servers, machines lost in between."""

import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from contrib.cluster import local
from contrib.cluster.local import ENCAMP, LocalCluster, Member
from daemon.config.load import load_config
from tests import ROOT
from tests.support.harness import wait_for
from tests.support.loopback import reserve_subnet

PAGE = "".join(
    (ROOT / f"docs/manual/{each}.md").read_text() for each in ("manual-setup", "clusters", "recovery")
)
BLOCK = re.compile(r"^```shell\n(.*?)^```$", re.MULTILINE | re.DOTALL)

JOB = """
job "keeper" {
  group "g" {
    task "t" {
      driver = "raw_exec"

      config {
        command = "/bin/sleep"
        args    = ["3600"]
      }

      resources {
        cpu    = 20
        memory = 16
      }
    }
  }
}
"""


def commands(heading: str) -> list[list[str]]:
    """The commands of a section, in order."""
    (section,) = (part for part in PAGE.split("\n## ") if part.startswith(heading + "\n"))
    lines = [line for block in BLOCK.findall(section) for line in block.splitlines()]
    found = [shlex.split(line, comments=True) for line in lines]
    assert found and all(words[0] == "encamp" for words in found), heading
    return [words[1:] for words in found]


class Reader:
    """Somebody who does what the page says."""

    def __init__(self, directory: Path) -> None:
        self.cluster = LocalCluster(directory, nodes=1, subnet=reserve_subnet())
        self.directory = directory

    def type(self, words: list[str], server: str = "server1") -> subprocess.CompletedProcess[str]:
        environment = {**os.environ, **self.cluster.environment(server)}
        return local.execute([ENCAMP, *words], env=environment, cwd=self.directory, timeout=120)

    def do(self, heading: str, server: str = "server1") -> None:
        """All commands of a section; each must succeed within its time, as a reader would try again."""
        for words in commands(heading):
            said: list[str] = []

            def works(words: list[str] = words, said: list[str] = said) -> bool:
                done = self.type(words, server)
                said[:] = [done.stdout, done.stderr]
                return done.returncode == 0

            wait_for(f"`encamp {' '.join(words)}`", works, 60, lambda said=said: f"{said}\n{self.logs()}")

    def json(self, *words: str, server: str = "server1") -> Any:
        done = self.type([*words, "-json"], server)
        return json.loads(done.stdout) if done.returncode in (0, 2) and done.stdout.strip() else []

    def voters(self, server: str = "server1") -> set[str]:
        return {
            each["Name"]
            for each in self.json("operator", "raft", "list-peers", server=server)
            if each["Voter"]
        }

    def wait_voters(self, *names: str, server: str = "server1") -> None:
        wait_for(f"votes of {names}", lambda: self.voters(server) == set(names), 90, self.logs)

    def pids(self) -> set[int]:
        """Of the job's only task."""
        return {
            each.pid
            for each in psutil.process_iter(["cmdline", "cwd"])
            if each.info["cmdline"] == ["/bin/sleep", "3600"]
            and str(self.directory) in (each.info["cwd"] or "")
        }

    def lose(self, *members: Member) -> None:
        """Machines that are gone with their disks."""
        for member in members:
            member.kill()
            shutil.rmtree(member.place / "data")

    def logs(self) -> str:
        return "\n".join(
            f"== {member.name}\n{(member.place / 'agent.log').read_text(errors='replace')[-2500:]}"
            for member in self.cluster.members.values()
            if (member.place / "agent.log").exists()
        )


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Reader]:
    directory = tmp_path / "cluster"
    directory.mkdir(mode=0o700)
    reader = Reader(directory)
    yield reader
    reader.cluster.stop()


def test_the_configurations_of_the_page_are_read(tmp_path: Path) -> None:
    blocks = re.findall(r"^data_dir.*?(?=^END)", PAGE, re.MULTILINE | re.DOTALL)
    configs = []
    for number, block in enumerate(blocks):
        file = tmp_path / f"agent{number}.hcl"
        file.write_text(block)
        configs.append(load_config([file]))
    server, node = configs
    assert server.server.bootstrap_expect == len(server.server.retry_join) == 3
    assert server.server.snapshot.interval_s == 3600
    assert node.client.enabled and not node.server.enabled and len(node.client.servers) == 3


@pytest.mark.timeout(600)
def test_the_page_is_true(reader: Reader) -> None:
    cluster = reader.cluster
    keygen, look = ["operator", "keygen", "keys"], commands("How agents find each other")
    assert reader.type(keygen).returncode == 0
    cluster.start()
    reader.wait_voters("server1", "server2", "server3")
    for words in look:
        wait_for(" ".join(words), lambda words=words: reader.type(words).returncode == 0, 60, reader.logs)
    # a reader has more patience than a test
    assert (
        reader.type([*"operator autopilot set-config -server-stabilization-time 1s".split()]).returncode == 0
    )
    wait_for("the node", cluster.ready_nodes, 60, reader.logs)
    (reader.directory / "keeper.hcl").write_text(JOB)
    done = reader.type(["job", "run", "keeper.hcl"])
    assert done.returncode == 0, done.stdout + done.stderr + reader.logs()
    (pid,) = reader.pids()

    reader.do("Back up and restore")
    assert (reader.directory / "backup.snap").exists()

    fourth = Member("server4", f"{cluster.servers['server1'].address[:-1]}4", reader.directory / "server4")
    cluster.members["server4"] = cluster.servers["server4"] = fourth
    cluster.write()
    fourth.start()
    reader.wait_voters("server1", "server2", "server3", "server4")
    fourth.kill()
    reader.do("Maintain a server")
    reader.wait_voters("server1", "server2", "server3")
    del cluster.members["server4"], cluster.servers["server4"]
    cluster.write()
    reader.do("Replace a failed server")

    lost = [cluster.servers["server1"], cluster.servers["server2"]]
    reader.lose(*lost)
    reader.do("Recover from the loss of quorum", "server3")
    for member in lost:
        member.start()
    reader.wait_voters("server1", "server2", "server3", server="server3")

    three = [cluster.servers[f"server{number}"] for number in (1, 2, 3)]
    reader.lose(*three)
    for member in three:
        member.start()
    reader.wait_voters("server1", "server2", "server3")
    wait_for(
        "the node to wait",
        lambda: "has no record of this node's allocations" in reader.logs(),
        60,
        reader.logs,
    )
    (words,) = (words for words in commands("Back up and restore") if "restore" in words)
    done = reader.type(words)
    assert done.returncode == 0, done.stderr + reader.logs()

    def is_back() -> bool:
        allocs = reader.json("job", "status", "keeper")
        running = (
            [each for each in allocs["Allocations"] if each["ClientStatus"] == "running"] if allocs else []
        )
        return len(running) == 1 and cluster.ready_nodes() == 1

    wait_for("the job to be there again", is_back, 60, reader.logs)
    assert reader.pids() == {pid}, f"the task did not go on\n{reader.logs()}"
