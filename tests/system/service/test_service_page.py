"""The manual's page about the service, followed word for word on machines that boot."""

from collections.abc import Iterator

import pytest

from tests.support.harness import wait_for
from tests.system.service.booted import PYTHON, ROOT, Booted, booted, why_not
from tests.system.service.page import block, single_server

SOURCE = "/srv/encamp"
INSTALL = f"""
{PYTHON} -m venv /opt/encamp
/opt/encamp/bin/pip install .
ln -s /opt/encamp/bin/encamp /usr/local/bin/encamp
"""

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(bool(why_not()), reason=why_not()),
    pytest.mark.timeout(400),
    pytest.mark.xdist_group("service page"),
]


def follow(machine: Booted, *blocks: str, online: bool = False) -> str:
    """Type what the page says."""
    return "".join(
        machine.run("/bin/sh", "-ec", f"cd {SOURCE}\n{text}", limit_s=300, online=online) for text in blocks
    )


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Booted]:
    """A machine with encamp in a virtual environment."""
    with booted(tmp_path_factory.mktemp("page")) as machine:
        machine.run("git", "clone", "-q", "--no-hardlinks", str(ROOT), SOURCE)
        if "Saved" not in machine.run(
            *(PYTHON, "-m", "pip", "download", "--no-deps", "-d", "/tmp/probe", "pluggy"),
            check=False,
            online=True,
        ):
            pytest.skip("no Python packages can be reached from here")
        follow(machine, INSTALL, online=True)
        yield machine


@pytest.fixture
def machine(installed: Booted) -> Iterator[Booted]:
    """The same, without a service."""
    yield installed
    installed.run("systemctl", "disable", "--now", "encamp.service", "encamp-leave.service", check=False)
    installed.encamp("operator", "install-service", "-remove")
    installed.run("sh", "-c", f"rm -r /var/lib/encamp/* /etc/encamp/* {SOURCE}/keys", check=False)


def text_of(machine: Booted, name: str) -> str:
    return machine.run("systemctl", "show", "--value", "-p", name, "encamp").strip()


def test_one_machine(machine: Booted) -> None:
    said = follow(machine, *block("One machine"))
    assert "ready" in said or wait_for("the node", lambda: "ready" in machine.run("encamp", "node", "status"))
    assert text_of(machine, "ActiveState") == "active"
    before = text_of(machine, "MainPID")
    follow(machine, "/opt/encamp/bin/pip install --upgrade .; systemctl restart encamp", online=True)
    assert text_of(machine, "MainPID") != before
    follow(machine, *block("Backups", "shell timer"))
    machine.run("systemctl", "start", "encamp-backup")
    assert machine.run("sh", "-c", "stat -c %a /var/backups/encamp-*.snap").strip() == "600"
    said = follow(machine, *block("Troubleshooting", "shell trouble"))
    assert "encamp-debug-" in said and "== task" in said + machine.journal()
    follow(machine, *block("Take a node out of service", "shell remove"))
    assert text_of(machine, "ActiveState") == "inactive"


@pytest.mark.long
def test_a_server_without_rights_and_a_node(machine: Booted) -> None:
    follow(machine, *block("Three servers and their nodes", "shell keys"))
    follow(machine, single_server())
    assert text_of(machine, "User") == "encamp"
    wait_for("the server to lead", lambda: "(leader)" in text_of(machine, "StatusText"), 30, machine.journal)
    assert "alive" in machine.run("encamp", "server", "members")
    wait_for(
        "a backup", lambda: machine.run("ls", "/var/lib/encamp/backups", check=False).endswith(".snap\n")
    )
    (node,) = block("Three servers and their nodes", "shell node")
    follow(machine, node.replace("systemctl enable --now encamp encamp-leave", ""))
    assert machine.run("stat", "-c", "%a", "/etc/encamp/node.key").strip() == "600"


def test_cluster_init_gives_a_server_without_rights_its_key_and_https(machine: Booted) -> None:
    follow(machine, "umask 077; encamp cluster init -server-only -advertise 127.0.0.2")
    assert text_of(machine, "User") == "encamp"
    assert "alive" in machine.run("encamp", "server", "members", "-context", "admin")
