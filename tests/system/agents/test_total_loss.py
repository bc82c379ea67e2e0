"""All machines are lost right after the first backup. Only the target and a copy of the cluster key remain."""

import json
import shutil
from pathlib import Path

import pytest

from tests.support.harness import wait_for
from tests.support.members import members

pytestmark = [
    pytest.mark.root,
    pytest.mark.timeout(400),
    pytest.mark.skipif(not shutil.which("restic"), reason="needs restic"),
]
#: each start appends the value to a file in the volume, with a program that only the upload has.
JOB = """
job "shop" {
  group "shop" {
    volume "data" { source = "data" }
    update { min_healthy_time = "0s" }
    task "shop" {
      driver = "raw_exec"
      config { command = "local/serve" }
      artifact { source = "./dist" }
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
    }
  }
}
"""


def starts(machine):
    file = Path(json.loads(machine.as_root("volume", "status", "-json", "data"))["HostPath"], "starts")
    return file.read_text().split() if file.exists() else []


def target(machine, repository, **more):
    return machine.as_root(
        "backup-target", "apply", "-", stdin=f'name = "nas"\nrepository = "{repository}"', **more
    )


def test_a_cluster_comes_back_from_its_target_and_its_key(tmp_path_factory):
    outside = tmp_path_factory.mktemp("outside")
    backups, key = outside / "backups", outside / "cluster.key"
    with members(tmp_path_factory.mktemp("m"), 1) as (lost,):
        lost.set_up("init")
        shutil.copy(lost.dir / "config/cluster.key", key)
        assert "create or mount it" in target(lost, backups, code=1)
        assert json.loads(lost.as_root("backup-target", "list", "-json")) == []
        backups.mkdir()
        target(lost, backups)
        lost.as_root("volume", "create", "-", stdin='name = "data"\nbackup { target = "nas" }')
        (lost.home / "dist").mkdir()
        (lost.home / "dist/serve").write_text('#!/bin/sh\necho "$KEY" >>data/starts\nexec sleep 9999\n')
        (lost.home / "dist/serve").chmod(0o755)
        (lost.home / "shop.hcl").write_text(JOB)
        lost.as_root("env", "set", "-new", "shop", "KEY=secret")
        lost.as_root("job", "run", "shop.hcl")
        wait_for("the start", lambda: starts(lost) == ["secret"], 60, lost.status)
        lost.as_root("volume", "backup", "data")
    shutil.rmtree(lost.home)
    with members(tmp_path_factory.mktemp("m"), 2) as (new, other):
        other.set_up("init")
        assert "cluster recover" in target(other, backups, code=1)
        recover = ("recover", "-cluster-key", str(key))
        assert "uninstall" in other.set_up(*recover, "-yes", str(backups), code=1)
        assert "there is no state" in new.set_up(*recover, "-yes", str(outside), code=1)
        assert "gone for good" in new.set_up(*recover, str(backups), code=1) and not new.dir.exists()

        said = new.set_up(*recover, "-yes", str(backups))
        assert "volume restore -lost -force -in-place" in said
        new.as_root("volume", "restore", "-lost", "-force", "-in-place")
        wait_for("the next start", lambda: starts(new) == ["secret", "secret"], 60, new.status)
        assert "shop" in new.run("job", "status", "-context", "admin")
        new.as_root("volume", "backup", "data")
