"""A new image whose VOLUME is elsewhere does not start without the data of the old one."""

import pytest

from tests.support.harness import wait_for
from tests.support.images import BUSYBOX
from tests.support.shipping import IDLE, make_site

__all__ = ["make_site"]
pytestmark = [pytest.mark.root, pytest.mark.docker, pytest.mark.timeout(400)]


def test_an_image_without_the_volume_of_the_data_needs_discard(make_site):
    site = make_site()
    site.write("", {"db": IDLE | {"build": ".", "command": "sh -c 'touch /old/row; exec sleep 9999'"}})

    def deploy(path, *options, code=0):
        (site.project / "Dockerfile").write_text(f"FROM {BUSYBOX}\nVOLUME {path}\n")
        return site.run("deploy", *options, code=code)

    deploy("/old")
    wait_for("the volume", lambda: "shop.db.anonymous" in site.run("volume", "list"))
    assert 'no VOLUME for the data at /old of "db"' in deploy("/new", code=1)
    assert site.version() == 0
    deploy("/new", "-discard")
