"""What an engine cannot do is said before a job fails of it."""

import shutil
import subprocess
import tempfile
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.support.engine import Dockerd, api, end_private
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX, ensure_busybox
from tests.support.own_network import HERE, needs_networks, own_network, run

pytestmark = [pytest.mark.root, pytest.mark.docker, needs_networks]

PLUGIN = 'plugin "docker" {\n config { endpoint = "%s" }\n}\n'
JOB = f"""
job "direct" {{
  update {{ min_healthy_time = "1s" }}
  group "server" {{
    network {{
      port "http" {{ to = 8080 }}
    }}
    task "httpd" {{
      driver = "docker"
      config {{
        image = "{BUSYBOX}"
        init  = true
        args  = ["httpd", "-f", "-p", "8080", "-h", "/etc"]
        ports = ["http"]
      }}
      service {{
        name         = "direct"
        port         = "http"
        address_mode = "driver"
      }}
    }}
  }}
  group "caller" {{
    network {{ mode = "bridge" }}
    task "idle" {{
      driver = "docker"
      config {{
        image = "{BUSYBOX}"
        init  = true
        args  = ["sleep", "999"]
      }}
    }}
  }}
}}
"""


@contextmanager
def started(engine):
    try:
        engine.start()
        yield engine
    finally:
        end_private(engine)


def short_folder():
    """A unix socket's name has a limit."""
    return Path(tempfile.mkdtemp(prefix="encamp-eng-"))


def test_an_engine_that_does_not_see_the_data_dir_is_unhealthy_until_it_does(make_agent):
    root = short_folder()
    agent = make_agent(PLUGIN % Dockerd(root).endpoint)
    agent.data_dir.mkdir()
    # a process named dockerd with mounts of its own would make the drivers of all other tests doubt their engines
    renamed = root / "hidden-dockerd"
    renamed.symlink_to(shutil.which("dockerd"))
    script = f'mount -t tmpfs none "$0" && shift && exec {renamed} "$@"'
    hide = ("unshare", "--mount", "sh", "-c", script, str(agent.data_dir))

    def docker():
        return agent.json("node", "status", "-json")[0]["Drivers"]["docker"]

    with started(Dockerd(root, own_network=True, prefix=hide)) as engine:
        agent.start()
        wait_for("the driver", lambda: docker()["Detected"])
        assert not docker()["Healthy"]
        assert f"cannot see {agent.data_dir}" in docker()["HealthDescription"]
        subprocess.run(
            ["nsenter", "-m", "-t", str(engine._pid("dockerd")), "umount", agent.data_dir], check=True
        )
        wait_for("its health", lambda: docker()["Healthy"], 90)
        with closing(api(engine.endpoint)) as client:
            assert not client.containers(all=True)


@pytest.mark.long
@pytest.mark.parametrize("options", [(), ("--allow-direct-routing",)])
def test_a_service_at_the_containers_address_is_reachable_or_warned_of(make_agent, options):
    if options and options[0] not in run("dockerd", "--help"):
        pytest.skip("this Docker has no such option")
    with own_network(), started(Dockerd(short_folder(), options=options)) as engine:
        links = ("add cable0 type veth", "set cable0 up", "set veth0 up")
        for words in (*(f"link {link}" for link in links), f"address add {HERE}/24 dev cable0"):
            run("ip", *words.split())
        with closing(api(engine.endpoint)) as client:
            ensure_busybox(client)
        agent = make_agent('client { network_interface = "cable0" }\n' + PLUGIN % engine.endpoint).start()
        wait_for(
            "the driver",
            lambda: "driver.docker.version" in agent.run("node", "status", "-self", "-json").stdout,
        )
        submitted = agent.run("job", "run", agent.job(JOB), limit_s=120)
        [service] = agent.json("service", "info", "-json", "direct")
        fetch = ("timeout", "5", "wget", "-qO-", f"http://{service['Address']}:{service['Port']}/hostname")
        fetched = agent.run("alloc", "exec", "-job", "direct", "-group", "caller", *fetch, check=False)
        is_warned = "allow-direct-routing" in submitted.stderr
        assert is_warned == (fetched.returncode != 0), (submitted.stderr, fetched)
        assert not (options and is_warned)
        agent.run("job", "stop", "direct", limit_s=60)
        agent.stop()
