"""The guide to Compose files, on a real engine."""

import shutil
from contextlib import closing

import pytest

from tests import ROOT
from tests.support.agent_fixtures import BOTH_ROLES, make_agent, private_runtime_directory
from tests.support.engine import api, private_engine
from tests.support.harness import port_of, wait_for
from tests.support.images import BUSYBOX, REDIS, busybox_tar, ensure_redis, import_image
from tests.support.own_network import HERE, needs_networks, run

__all__ = ["make_agent", "private_engine", "private_runtime_directory"]
pytestmark = [pytest.mark.root, pytest.mark.docker, needs_networks, pytest.mark.timeout(400)]


@pytest.fixture
def agent(private_engine, make_agent, tmp_path):
    return start_agent(private_engine, make_agent, tmp_path)


def start_agent(private_engine, make_agent, tmp_path, client=""):
    """An agent in the network of its engine. `client`: further settings."""
    there = ("nsenter", f"--net=/proc/{private_engine._pid('dockerd')}/ns/net")
    links = ("set lo up", "add cable0 type veth", "set cable0 up", "set veth0 up")
    for words in (*(f"link {each}" for each in links), f"address add {HERE}/24 dev cable0"):
        run(*there, "ip", *words.split())
    (tmp_path / "stacks").mkdir()
    volumes = f'volumes {{ allowed_paths = ["{tmp_path}/stacks"] }}'
    plugin = f'plugin "docker" {{\n config {{\nendpoint = "{private_engine.endpoint}"\n{volumes}\n}}\n}}\n'
    agent = make_agent(
        BOTH_ROLES.replace("client {", f'client {{\n{client}\nnetwork_interface = "cable0"') + plugin,
        dev=False,
    )
    agent.prefix = there
    agent.fetch = lambda url: run(*there, "sh", "-c", f"timeout 20 busybox wget -qO- {url} 2>&1; true")
    return agent.start()


def test_the_shop_runs_unchanged_and_keeps_its_data_over_an_update(agent, private_engine):
    with closing(api(private_engine.endpoint)) as client:
        ensure_redis(client)
    shop = shutil.copytree(ROOT / "contrib/compose/shop", agent.directory / "shop")
    (shop / ".env").write_text(f"REDIS_IMAGE={REDIS}\nBUSYBOX_IMAGE={BUSYBOX}\n")
    file = str(shop / "compose.yaml")

    def visits():
        ports = [port_of(each) for each in agent.running("shop") if each["TaskGroup"] == "web"]
        return [agent.fetch(f"http://{HERE}:{port}/cgi-bin/visit").strip() for port in ports]

    planned = agent.run("job", "plan", file, check=False)
    assert planned.returncode == 1 and 'would create the volume "shop-data"' in planned.stderr
    agent.run("job", "run", file, limit_s=120)
    assert visits() == ["version 1, visit 1", "version 1, visit 2"]
    (shop / "more.yaml").write_text("services: {db: {environment: {REPLACED: 1}}}")
    agent.run("job", "run", "-var", "VERSION=2", "-f", str(shop / "more.yaml"), file, limit_s=120)
    assert visits() == ["version 2, visit 3", "version 2, visit 4"]
    assert [each["TaskGroup"] for each in agent.allocs("shop")].count("db") == 2
    assert (
        "2" in agent.run("alloc", "exec", "-job", "shop", "-group", "db", "redis-cli", "get", "schema").stdout
    )
    agent.run("job", "stop", "-purge", "shop", limit_s=60)
    [volume] = agent.json("volume", "list", "-json")
    assert volume["Name"] == "shop-data" and any((agent.data_dir / volume["HostPath"]).iterdir())


TOOLS = """
services:
  first:
    image: checked:1
    container_name: my_first
    user: nobody
    init: true
    command: httpd -f -p 8080 -h /files
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["./files:/files:ro", "seeded:/bin"]
    secrets: [password]
    configs: [{source: note, target: /note}]
  second:
    image: %s
    command: sh -c 'wget -qO- my_first:8080/text; exec sleep 1000'
    init: true
    volumes: ["seeded:/seeded"]
    depends_on: {first: {condition: service_healthy}}
volumes: {seeded: }
secrets: {password: {file: ./files/binary}}
configs: {note: {content: "$$A $${B}"}}
"""


@pytest.mark.long
def test_files_secrets_names_and_the_check_of_an_image(agent, private_engine):
    with closing(api(private_engine.endpoint)) as client:
        import_image(client, "checked:1", busybox_tar(), ["HEALTHCHECK --interval=1s CMD test -e /tmp/ready"])
    files = {"text": b"{{ a }} ${b}\r\n", "binary": bytes(range(256)), "empty": b""}
    (agent.directory / "files").mkdir()
    for name, data in files.items():
        (agent.directory / "files" / name).write_bytes(data)
    file = agent.job(TOOLS % BUSYBOX, "compose.yaml")

    def inside(group, *words, job="a"):
        return agent.run("alloc", "exec", "-job", job, "-group", group, *words).stdout

    agent.run("job", "run", "-detach", "-name", "a", file)
    wait_for(
        "the check",
        lambda: "checks of a-first, first are failing" in agent.run("job", "why", "a").stdout,
        60,
        lambda: agent.run("job", "why", "a").stdout,
    )
    assert [each["TaskGroup"] for each in agent.allocs("a")] == ["first"]
    inside("first", "touch", "/tmp/ready")
    wait_for("the second", lambda: "{{ a }} ${b}" in agent.run("job", "logs", "a").stdout, 60, agent.tail)
    sums = inside(
        "first", "md5sum", "/files/binary", "/run/secrets/password", "/files/empty", "/files/text"
    ).split()[::2]
    assert (
        sums
        == run(
            "md5sum",
            *(str(agent.directory / "files" / each) for each in ("binary", "binary", "empty", "text")),
        ).split()[::2]
    )
    assert inside("first", "cat", "/note") == "$A ${B}" and "busybox" in inside("second", "ls", "/seeded")
    assert "{{ a }}" in agent.fetch("http://127.0.0.1:8080/text") and "refused" in agent.fetch(
        f"http://{HERE}:8080/text"
    )
    # another project has the same names, and does not get those of the first
    other = f"services: {{first: {{image: '{BUSYBOX}', init: true, command: sleep 1000}}}}"
    agent.run("job", "run", "-name", "b", agent.job(other, "other.yaml"), limit_s=60)
    own = inside("first", "hostname", "-i", job="b").strip()
    assert inside("first", "sh", "-c", "ping -c 1 -W 1 first; true", job="b").startswith(
        f"PING first ({own})"
    )
    assert "{{" not in inside("first", "sh", "-c", "timeout 3 wget -qO- my_first:8080/text; true", job="b")
