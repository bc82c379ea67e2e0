"""docs/manual/csi.md from top to bottom, in docker. The strict plugin stands in for the image of the NFS plugin."""

import re
import shlex
import uuid
from contextlib import closing

import pytest

from tests import ROOT
from tests.support import images
from tests.support.agent_fixtures import BOTH_ROLES
from tests.support.csikit import Site
from tests.support.engine import api, docker_engine

__all__ = ["docker_engine"]

pytestmark = [pytest.mark.docker, pytest.mark.long]
PAGE = (ROOT / "docs/manual/csi.md").read_text()
FENCES = re.findall(r"^```(.*)\n((?s:.*?))^```$", PAGE, re.MULTILINE)


@pytest.fixture
def image(docker_engine, storage):
    name, tree = f"encamp-test/csi:{uuid.uuid4().hex[:8]}", images._base()
    tree.file("plugin", storage.program.read_bytes(), 0o755)
    with closing(api(docker_engine)) as client:
        images.import_image(client, name, tree.bytes(), ['ENTRYPOINT ["/plugin"]', "ENV STORE=/store"])
        yield name
        client.remove_image(name, force=True)


def start(make_agent, engine, storage, image, config):
    """An agent with the files of the page."""
    settings = f'config {{\nendpoint = "{engine}"\nvolumes {{ enabled = true }}\ngc {{ image = false }}'
    settings += '\nallow_caps = ["all"]'
    agent = make_agent(BOTH_ROLES + config.replace("config {", settings), dev=False).start()
    for text in (text for kind, text in FENCES if kind == "hcl"):
        text = re.sub(r'"\S*nfsplugin\S*"', f'"{image}"\nvolumes = ["{storage.root}:/store"]', text)
        text = text.replace("busybox:1", images.BUSYBOX).replace(
            '  group "', 'update { min_healthy_time = "1s" }\ngroup "'
        )
        # the strict plugin only mounts, and privileged containers do not start on every machine
        text = text.replace("privileged   = true", 'cap_add = ["sys_admin"]')
        agent.job(text, text.split()[1])
    return agent


def test_the_guide_runs(make_agent, docker_engine, storage, image):
    agent = start(make_agent, docker_engine, storage, image, dict(FENCES)["hcl agent"])
    said = []
    for line in (line for kind, text in FENCES if kind == "shell" for line in text.splitlines()):
        before, _, command = line.rpartition("encamp ")
        done = agent.run(
            *shlex.split(command, comments=True), stdin=shlex.split(before)[1] if before else None
        )
        said.append(done.stdout + done.stderr)
        if command.startswith("volume status"):
            assert len(storage.lines("volumes/vol-notes/starts")) == 1
    assert sum("the host volume of that name is used" in each for each in said) == 1
    assert len(storage.calls()) == 8 and not storage.left()
    agent.run("job", "stop", "nfs")
    assert not [each for each in agent.mounts() if "/data/csi" in each]


def test_a_plugin_in_a_container_needs_allow_privileged(make_agent, docker_engine, storage, image):
    agent = start(make_agent, docker_engine, storage, image, 'plugin "docker" {\nconfig {\n}\n}')
    agent.run("job", "run", "-detach", "nfs.nomad.hcl")
    Site(storage, lambda *words: agent.run(*words, check=False), agent.tail).says(
        "allow_privileged", "job", "why", "nfs"
    )
