"""What a machine needs to come back by itself is on its disk when the command that wrote it has ended."""

import pytest

from daemon.cli.main import main
from daemon.model.template import Template
from daemon.node import identity
from daemon.node.disk.layout import AllocLayout
from daemon.node.templates.files import read_digests, write_digests, write_file
from tests.support.disks import disk

pytestmark = pytest.mark.root


@pytest.fixture
def root(tmp_path):
    with disk(tmp_path / "root", 16) as made:
        yield made


def test_the_units_survive_a_power_loss(root):
    def files():
        return {path: path.read_text() for path in root.place.rglob("*") if path.is_file()}

    assert main(["operator", "install-service", "-root", str(root.place), "-role", "both"]) == 0
    written = files()
    root.lose_power()
    root.replug()
    assert files() == written != {}


def test_a_node_notices_each_of_several_power_losses_in_a_row(root, monkeypatch):
    noticed = []
    for boot in ("first", "second", "third"):
        monkeypatch.setattr(identity, "boot_id", lambda boot=boot: boot)
        noticed.append(identity.rebooted(root.place))
        root.lose_power()
        root.replug()
    assert noticed == [False, True, True]


def test_a_rendered_file_survives_a_power_loss_with_its_digest(root):
    layout = AllocLayout(root.place, "id")
    (layout.root / "web/private").mkdir(parents=True)
    write_file(layout, "web", "local/conf/app.ini", "port = 80", Template(), None)
    write_digests(layout, "web", {"local/conf/app.ini": "digest"})
    root.lose_power()
    root.replug()
    assert (layout.root / "web/local/conf/app.ini").read_text() == "port = 80"
    assert read_digests(layout, "web") == {"local/conf/app.ini": "digest"}
