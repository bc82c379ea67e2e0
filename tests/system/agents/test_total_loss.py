"""All machines are lost right after the first backup. Only the target and a copy of the cluster key remain."""

import json
import shutil
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.engine import new_engine
from tests.support.harness import wait_for
from tests.support.images import BUSYBOX
from tests.support.members import members
from tests.support.shipping import IDLE

pytestmark = [
    pytest.mark.root,
    pytest.mark.docker,
    pytest.mark.timeout(400),
    pytest.mark.skipif(not shutil.which("restic"), reason="needs restic"),
]
#: each start appends a line to the volume: a file of the uploaded image, and an encrypted value.
APP = IDLE | {
    "build": ".",
    "command": "sh -c 'echo $$(cat /built) $$KEY >>/data/starts; exec sleep 9999'",
    "env_file": ".env",
    "volumes": ["data:/data"],
}
PROJECT = {"services": {"app": APP}, "volumes": {"data": {}}, "x-encamp": {"backup": {"target": "nas"}}}
FILES = {
    "compose.yaml": json.dumps(PROJECT),
    "Dockerfile": f"FROM {BUSYBOX}\nCOPY built /built\n",
    "built": "image",
    ".env": "KEY=secret\n",
}


@contextmanager
def machines(folder, count):
    """The first has a container engine, which ends with it."""
    with new_engine(own_network=True) as engine, members(folder, count) as found:
        found[0].env["DOCKER_HOST"] = engine.endpoint
        found[0].add_settings(f'plugin "docker" {{\nconfig {{ endpoint = "{engine.endpoint}" }}\n}}')
        yield found


def starts(machine):
    file = Path(json.loads(machine.as_root("volume", "status", "-json", "shop-data"))["HostPath"], "starts")
    return file.read_text().splitlines() if file.exists() else []


def target(machine, repository, **more):
    text = f'name = "nas"\nrepository = "{repository}"\nlocal = true'
    return machine.as_root("backup-target", "apply", "-", stdin=text, **more)


def test_a_cluster_comes_back_from_its_target_and_its_key(tmp_path_factory):
    outside = tmp_path_factory.mktemp("outside")
    backups, key = outside / "backups", outside / "cluster.key"
    with machines(tmp_path_factory.mktemp("m"), 1) as (lost,):
        lost.set_up("init")
        shutil.copy(lost.dir / "config/cluster.key", key)
        assert "does not exist" in target(lost, backups, code=1)
        assert json.loads(lost.as_root("backup-target", "list", "-json")) == []
        backups.mkdir()
        target(lost, backups)
        (lost.home / "shop").mkdir()
        for name, text in FILES.items():
            (lost.home / "shop" / name).write_text(text)
        lost.as_root("deploy", "shop")
        wait_for("the start", lambda: starts(lost) == ["image secret"], 60, lost.status)
        lost.as_root("volume", "backup", "-job", "shop")
    shutil.rmtree(lost.home)

    with machines(tmp_path_factory.mktemp("m"), 2) as (new, other):
        other.set_up("init")
        assert "cluster recover" in target(other, backups, code=1)
        recover = ("recover", "-cluster-key", str(key))
        assert "uninstall" in other.set_up(*recover, "-yes", str(backups), code=1)
        assert "there is no state" in new.set_up(*recover, "-yes", str(outside), code=1)
        assert "gone for good" in new.set_up(*recover, str(backups), code=1)

        assert "volume restore -lost -force -in-place" in new.set_up(*recover, "-yes", str(backups))
        new.as_root("volume", "restore", "-lost", "-force", "-in-place")
        wait_for("the next start", lambda: starts(new) == ["image secret"] * 2, 60, new.status)
        assert "shop" in new.run("job", "status", "-context", "admin")
