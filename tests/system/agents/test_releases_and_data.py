"""Backups and drains of projects whose services and images change between releases."""

import re
import shutil

import pytest

from tests.support.images import BUSYBOX
from tests.support.shipping import IDLE, REGISTRY, make_site

__all__ = ["make_site"]
pytestmark = [pytest.mark.root, pytest.mark.docker, pytest.mark.timeout(400)]
needs_restic = pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")

STATELESS = IDLE | {"image": BUSYBOX}
DB = STATELESS | {"volumes": ["data:/data"]}
FILES = STATELESS | {"volumes": ["files:/data"]}


class Shop:
    def __init__(self, site, tmp_path):
        self.site = site
        (tmp_path / "backups").mkdir()
        target = site.agent.job(f'name = "nas"\nrepository = "{tmp_path}/backups"\nlocal = true')
        site.agent.run("backup-target", "apply", target)

    def deploy(self, **others):
        backup = {"x-encamp": {"backup": {"target": "nas"}}}
        self.site.write("", {"db": DB, **others}, volumes={"data": {}, "files": {}}, **backup)
        self.site.run("deploy", "-discard")

    def shell(self, line):
        return self.site.run("alloc", "exec", "-job", "shop", "-group", "db", "sh", "-c", line).strip()

    def back_up(self, row):
        self.shell(f"echo {row} >/data/row")
        self.site.run("volume", "backup", "-job", "shop")
        self.shell("echo damaged >/data/row")

    def restore(self, *options, code=0):
        return self.site.run("volume", "restore", "-job", "shop", *options, code=code)

    @property
    def row(self):
        return self.shell("cat /data/row")


@needs_restic
def test_services_without_data_have_no_say_in_which_backup_is_restored(make_site, tmp_path):
    shop = Shop(make_site(), tmp_path)
    shop.deploy(returning=STATELESS)
    shop.back_up("older")
    shop.deploy()
    shop.back_up("newest")
    shop.deploy(returning=STATELESS, added=STATELESS)
    assert 'Volume "shop-data" is restored' in shop.restore()
    assert shop.row == "newest"


@needs_restic
def test_an_empty_volume_for_a_service_without_data_stays_out_of_sight(make_site, tmp_path):
    shop = Shop(make_site(), tmp_path)
    shop.deploy(cache=STATELESS, files=FILES)
    if "shop.cache.anonymous" not in shop.site.run("volume", "list"):
        # as version 0.5 has created it
        volume = shop.site.agent.job('name = "shop.cache.anonymous"\nbackup { target = "nas" }')
        shop.site.run("volume", "create", volume)
    stored = re.findall(
        r'Stored snapshot \w+ of volume "(.*)"', shop.site.run("volume", "backup", "-job", "shop")
    )
    assert sorted(stored) == ["shop-data", "shop-files"]
    assert "anonymous" not in shop.site.run("volume", "list") + shop.site.run("volume", "backups")
    assert "anonymous" in shop.site.run("volume", "list", "-verbose")


@needs_restic
def test_a_restore_passes_over_no_newer_backup_unasked(make_site, tmp_path):
    shop = Shop(make_site(), tmp_path)
    shop.deploy(files=FILES)
    shop.back_up("older")
    shop.deploy()
    shop.back_up("newest")
    shop.deploy(files=FILES)
    older = re.search(r"`(-snapshot \w+)`", shop.restore(code=1))[1]
    assert shop.row == "damaged"
    shop.restore("-exclude", "shop-files")
    assert shop.row == "newest"
    shop.restore(*older.split())
    assert shop.row == "older"


def test_a_drain_stops_no_last_instance_whose_image_another_node_cannot_get(make_site, tmp_path):
    site = make_site(nodes=2)
    image = f"{REGISTRY}/app"
    site.publish(image, "one")
    site.write("", {"web": IDLE | {"image": image}})
    site.run("node", "eligibility", "-disable", "n2")
    site.run("deploy")
    site.run("node", "eligibility", "-enable", "n2")
    (tmp_path / "registry").rename(tmp_path / "away")
    assert 'on n2, job "shop" could not start' in site.run("node", "drain", "-enable", "n1", code=1)
    assert len(site.engines["n1"].containers()) == 1

    (tmp_path / "away").rename(tmp_path / "registry")
    site.run("node", "drain", "-enable", "n1")
    assert site.engines["n2"].content_of(site.engines["n2"].kept_tags()[0]) == "one"
