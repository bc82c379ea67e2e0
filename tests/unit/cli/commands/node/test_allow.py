"""`node allow` with a file, on a machine whose agent is not restarted."""

import pytest

from daemon.cli.cluster import allowances
from daemon.cli.cluster.machine import Machine, StartFailed
from daemon.config.load import load_config
from daemon.model.storage.volume import DynamicVolume
from plugins.docker_driver.settings import DEFAULT_CAPS
from tests.support.compose_projects import one, read, write

OWN = """
data_dir = "/var/lib/encamp"
server {
  enabled = true
}
client {
  enabled = true
  ingress { enabled = true }
}
plugin "docker" {
  config {
    volumes {
      allowed_paths = ["%s"]
      selinuxlabel  = "z"
    }
  }
}
"""


class Node:
    def __init__(self, folder, cli):
        self.folder, self.cli = folder, cli
        self.restarts = 0
        self.own = folder / "config/zz-local.hcl"
        self.added = folder / "config/node-allow.hcl"
        self.own.parent.mkdir()
        self.own.write_text(OWN % "/srv/mine")

    def allow(self, keys, *options, rest=""):
        write(self.folder / "p", one(keys, rest))
        return self.cli("node", "allow", "-dir", str(self.folder), *options, str(self.folder / "p"))

    @property
    def config(self):
        return load_config([self.own.parent])

    @property
    def docker(self):
        return allowances.docker_settings(self.config)


@pytest.fixture
def node(tmp_path, encamp, monkeypatch):
    node = Node(tmp_path, encamp)
    monkeypatch.setattr(Machine, "restart", lambda *_: setattr(node, "restarts", node.restarts + 1))
    return node


def test_it_adds_what_it_shows_and_later_edits_of_the_own_file_still_count(node):
    said = node.allow("volumes: ['/etc/localtime:/a:ro', '/srv/mine/a:/b']\ncap_add: [NET_ADMIN]", "-yes").out
    assert '["/etc/localtime"]' in said and '["net_admin"]' in said and "ingress" not in said
    node.allow("volumes: ['/media/a b:/a']\npid: host", "-yes")
    assert node.own.read_text() == OWN % "/srv/mine" and node.restarts == 2
    node.own.write_text(OWN % "/srv/other")
    docker = node.docker
    assert docker.volumes.allowed_paths == ("/srv/other", "/etc/localtime", "/media/a b")
    assert (docker.volumes.selinuxlabel, docker.volumes.enabled, docker.allow_privileged) == (
        "z",
        False,
        False,
    )
    assert docker.allow_caps == (*DEFAULT_CAPS, "net_admin") and docker.allowed_modes.pid == ("host",)
    assert node.config.client.ingress.enabled and not node.config.warnings


def test_the_folder_of_a_project_is_allowed_only_on_request(node):
    assert "With -in-place" in node.allow("volumes: ['./data:/data']", "-yes").out
    assert node.docker.volumes.allowed_paths == ("/srv/mine",)
    node.allow("volumes: [/data]", "-in-place", "-yes")
    assert node.docker.volumes.allowed_paths == ("/srv/mine",)
    node.allow("volumes: ['./data:/data']", "-in-place", "-yes")
    assert node.docker.volumes.allowed_paths == ("/srv/mine", str(node.folder / "p"))
    assert "-in-place" not in node.allow("volumes: ['./data:/data']", "-yes").out


@pytest.mark.parametrize("options", [[], ["-in-place"]])
@pytest.mark.parametrize(
    ("mount", "rest"),
    [
        ("./data:/data", "x-encamp: {backup: {target: offsite}}"),
        ("shared:/data", "volumes: {shared: {external: true}}"),
    ],
    ids=["backup", "external"],
)
def test_a_path_is_allowed_before_the_cluster_has_the_volumes_of_the_project(node, options, mount, rest):
    """A directory can be registered only once it is allowed."""
    node.allow(f"volumes: ['/media/library:/library', '{mount}']", "-yes", *options, rest=rest)
    assert "/media/library" in node.docker.volumes.allowed_paths


@pytest.mark.parametrize(("port", "stays"), [("8080:80", True), ("443:8443", False)])
def test_the_ingress_is_turned_off_only_for_one_of_its_ports(node, port, stays):
    said = node.allow(f"ports: ['{port}']", "-yes").out
    assert node.config.client.ingress.enabled == stays == ("serve no routes" not in said)
    assert node.restarts == (not stays)


@pytest.mark.parametrize(
    ("keys", "options", "code"),
    [
        ("privileged: true", [], 1),
        ("privileged: true", ["-dry-run"], 0),
        ("privileged: true", ["-yes", "-job", "web"], 1),
        ("volumes: ['/a,b:/a']", ["-yes"], 1),
        ("volumes_from: [a]", ["-yes"], 1),
    ],
)
def test_without_consent_or_with_bad_input_nothing_changes(node, keys, options, code):
    assert node.allow(keys, *options).code == code
    assert not node.added.exists() and not node.restarts


def test_the_file_is_as_before_if_the_agent_does_not_start(node, monkeypatch):
    node.allow("cap_add: [NET_ADMIN]", "-yes")
    before = node.added.read_text()

    def fail(*_):
        raise StartFailed("the agent has failed to start")

    monkeypatch.setattr(Machine, "restart", fail)
    assert node.allow("privileged: true", "-yes").code == 1 and node.added.read_text() == before


def test_the_registered_volumes_of_a_job_get_their_roots(node, tmp_path):
    rest = "name: p\nx-encamp: {directory: /opt/p, backup: {target: t}}\nvolumes: {films: {external: true}}"
    job = read(tmp_path, one("volumes: [./a:/a, 'films:/b', '/disk/pictures/2020:/c']", rest)).job
    paths = {
        "p..folder": "/opt/p",
        "films": "/disk/films",
        "pictures": "/disk/pictures",
        "other": "/disk/other",
    }
    volumes = [
        DynamicVolume(id=name, name=name, node_id="gone", host_path=path) for name, path in paths.items()
    ]
    assert allowances.lacking(node.config, job, volumes) == {
        f"{allowances.DOCKER}.volumes.allowed_paths": ["/disk/pictures/2020", "/opt/p"],
        "client.host_volume_roots": ["/disk/films", "/disk/pictures"],
    }
    node.added.write_text('client { host_volume_roots = ["/disk/films"] }')
    assert node.config.client.host_volume_roots == ("/srv", "/mnt", "/disk/films")


def test_it_shows_where_a_link_leads(node, tmp_path):
    (tmp_path / "harmless").symlink_to("/etc")
    assert "harmless is a link to /etc" in node.allow(f"volumes: ['{tmp_path}/harmless:/a']", "-dry-run").out
