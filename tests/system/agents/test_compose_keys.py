"""Keys of popular Compose files, on a real engine."""

import json
import re
import subprocess
from contextlib import closing

import pytest

from tests.support.engine import api
from tests.support.own_network import HERE
from tests.system.agents.test_compose_mounts import IDLE, Project
from tests.system.docs.test_compose_page import (
    agent,
    make_agent,
    private_engine,
    private_runtime_directory,
    pytestmark,
)

__all__ = ["agent", "make_agent", "private_engine", "private_runtime_directory", "pytestmark"]


def test_mounts_ports_and_routes_that_compose_accepts(agent, private_engine, tmp_path):
    project = Project(agent, private_engine, tmp_path / "shop", ())
    project.others["web"] = IDLE | {
        "command": ["sh", "-c", "echo hello >/run/index.html; exec httpd -f -p $$(hostname -i):80 -h /run"],
        "volumes": ["named:/bin:ro", "./missing:/missing:ro"],
        "tmpfs": "/run:exec,uid=1000,mode=755",
        "ports": [f"{HERE}:8080:80"],
        "stop_grace_period": "25s",
        "x-encamp": {"route": {"host": "web.example.com", "port": 80, "tls": "none"}},
    }
    unserved = project.run(check=False)
    assert unserved.returncode == 2 and "there is no ingress node" in unserved.stderr
    script = "cp /bin/busybox /run; /run/busybox stat -c %u /run; ls /missing; touch /bin/new 2>&1; true"
    assert project.shell(script, "web") == "1000\ntouch: /bin/new: Read-only file system\n"
    assert agent.fetch(f"http://{HERE}:8080/") == "hello\n"
    assert "refused" in agent.fetch("http://127.0.0.1:8080/")
    with closing(api(private_engine.endpoint)) as client:
        assert 25 in {
            client.inspect_container(each)["Config"].get("StopTimeout") for each in client.containers()
        }


@pytest.mark.long
def test_a_service_with_its_own_name_server_resolves_the_others_too(agent, private_engine, tmp_path):
    project = Project(agent, private_engine, tmp_path / "shop", ())
    project.others["client"] = IDLE | {"dns": ["127.0.0.1"]}
    project.run()
    (alloc,) = (each["ID"] for each in agent.running("shop") if each["TaskGroup"] == "client")
    # only the service's own network has this server
    options = "-k -C /dev/null --pid-file= --no-resolv --address=/private.example/192.0.2.7"
    with subprocess.Popen(
        ["nsenter", f"--net=/run/netns/encamp-{alloc}", "dnsmasq", *options.split()]
    ) as server:
        try:
            said = project.shell("nslookup -type=a private.example && nslookup -type=a app.", "client")
            at_dockers_address = project.shell("nslookup -type=a app. 127.0.0.11", "client")
        finally:
            server.kill()
    assert "192.0.2.7" in said and re.search(r"app\s+Address: 172\.26\.64\.", said)
    assert re.search(r"app\s+Address: 172\.26\.64\.", at_dockers_address)


def test_one_block_has_all_settings_that_the_agent_lacks(agent, private_engine, tmp_path):
    project = Project(agent, private_engine, tmp_path / "shop", ())
    project.others["a"] = IDLE | {"cap_add": ["NET_ADMIN"], "volumes": [f"{tmp_path}/shop:/a:ro"]}
    project.others["b"] = IDLE | {"security_opt": ["label=disable"], "uts": "host", "network_mode": "host"}
    refusal = project.run(check=False).stderr
    (block,) = re.findall(r'(?ms)^ *plugin "docker" \{$.*', refusal)
    assert "net_admin" in agent.run("job", "plan", project.file(), check=False).stderr
    assert not agent.json("job", "status", "-json")
    agent.stop()
    config = next(agent.directory.glob("*.hcl"))
    own = block.replace("config {", f"config {{\nendpoint = {json.dumps(private_engine.endpoint)}")
    config.write_text(re.sub(r'(?s)plugin "docker" \{.*?\}\n\}\n\}\n', lambda _: own, config.read_text()))
    agent.start()
    project.run()


@pytest.mark.long
def test_a_range_of_two_thousand_ports(agent, private_engine, tmp_path):
    project = Project(agent, private_engine, tmp_path / "shop", ())
    project.others["ftp"] = IDLE | {
        "command": ["sh", "-c", "echo hello >/index.html; exec httpd -f -p 12000"],
        "ports": ["10000-12000:10000-12000"],
    }
    project.run()
    assert agent.fetch(f"http://{HERE}:12000/") == "hello\n"
