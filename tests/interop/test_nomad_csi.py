"""Nomad's own command line manages CSI volumes of the strict plugin."""

import json
import re

import pytest

from tests.support.csikit import PASSWORD, Site, Storage, strict_plugin, user_job, volume_file

pytestmark = [pytest.mark.root, pytest.mark.long]


@pytest.fixture(scope="module", autouse=True)
def built_plugin():
    """The build downloads Go modules, so it must come before a test enters its network namespace."""
    strict_plugin()


@pytest.mark.parametrize("agent", ["", "acl"], indirect=True)
def test_the_volume_and_plugin_commands(agent, client, tmp_path):
    storage = Storage(tmp_path / "storage")
    site = Site(
        storage,
        lambda *words: agent.run(*words[:2], f"-token={agent.token}", *words[2:], check=False),
        agent.tail,
    )

    def nomad(*words, text="", code=0):
        (tmp_path / "file.hcl").write_text(text)
        said = client("nomad", *words, *["file.hcl"] * bool(text), code=code)
        assert PASSWORD not in said
        return re.sub(" +", " ", said)

    nomad("job", "run", "-detach", text=storage.plugin_job(ZONE="a"))
    site.says("1/1", "plugin", "status")
    assert "strict strict.example 1/1 1/1" in nomad("plugin", "status")
    assert "CREATE_DELETE_VOLUME" in nomad("plugin", "status", "-verbose", "str")
    more = 'name = "data"\ncapacity_min = "1GiB"\n'
    more += 'topology_request {\nrequired {\ntopology {\nsegments { zone = "a" }\n}\n}\n}'
    assert "vol-data" in nomad("volume", "create", text=volume_file(more=more))
    nomad("job", "run", "-detach", text=user_job())
    alloc = site.running()
    assert "data data default strict true single-node-writer" in nomad("volume", "status")
    whole = nomad("volume", "status", "data")
    assert all(each in whole for each in ("Capacity = 1.0 GiB", "zone=a", alloc["ID"][:8])), whole
    assert json.loads(nomad("volume", "status", "-json", "data"))["ExternalID"] == "vol-data"
    assert "CSI Volumes" in nomad("alloc", "status", alloc["ID"])
    assert "CSI Drivers = strict" in nomad("node", "status", "-verbose", alloc["NodeID"])
    assert "is in use" in nomad("volume", "detach", "data", alloc["NodeID"], code=1)
    nomad("job", "stop", "-detach", "db")
    site.released()
    nomad("volume", "deregister", "data")
    again = 'name = "data"\nexternal_id = "vol-data"\ncontext { share = "vol-data" }'
    nomad("volume", "register", text=volume_file(more=again))
    assert storage.lines("volumes/vol-data/log")
    nomad("volume", "delete", "data")
    assert not list((storage.root / "volumes").iterdir()) and not storage.lines("violations")
