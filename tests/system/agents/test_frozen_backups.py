"""Backups that freeze: databases under writes restore to one moment."""

import json
import os
import shutil
import sqlite3
import struct
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.trees import described
from tests.system.agents.test_database import BIN, place, pytestmark, running  # noqa: F401

#: moves an amount between two rows, counts in both ends of a mapped file, and then acknowledges the count.
WRITER = """
import mmap, os, sqlite3, struct, sys, time
database = sqlite3.connect("pg/app.db")
database.executescript('''
    pragma journal_mode = wal; pragma wal_autocheckpoint = 20;
    create table accounts (amount); insert into accounts values (0), (0);''')
with open("files/mapped", "w+b") as file:
    file.truncate(1 << 20)
    mapped = mmap.mmap(file.fileno(), 0)
acknowledged = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)
for count in range(1, 1 << 60):
    with database:
        database.execute("update accounts set amount = amount + 1 where rowid = 1")
        database.execute("update accounts set amount = amount - 1 where rowid = 2")
    mapped[:8] = mapped[-8:] = struct.pack("q", count)
    os.pwrite(acknowledged, struct.pack("q", count), 0)
    time.sleep(0.002)
"""
JOB = """
job "app" {
  group "app" {
    volume "pg" { source = "pg" }
    volume "files" { source = "files" }
    update { min_healthy_time = "0s" }
    task "app" {
      driver = "raw_exec"
      config {
        command = "%s"
        args = ["%s", "%s"]
      }
      volume_mount {
        volume = "pg"
        destination = "/pg"
      }
      volume_mount {
        volume = "files"
        destination = "/files"
      }
    }
  }
}
"""
BLOCK = 'cron = "never"\nkeep = { last = 1 }'


class Application:
    """PostgreSQL and the writer share one volume, and the writer has a second one."""

    def __init__(self, site, place):  # noqa: F811
        self._site, self._place = site, place
        self._acknowledged = place / "acknowledged"
        site.deploy()
        site.target(site.backups, "verify_data = false")
        site.backup_block(BLOCK)
        site.type("volume", "create", text=f'name = "files"\nbackup {{\ntarget = "nas"\n{BLOCK}\n}}')
        self.files = Path(json.loads(site.type("volume", "status", "-json", "files"))["HostPath"])
        (script := place / "writer.py").write_text(WRITER)
        site.type("job", "run", text=JOB % (sys.executable, script, self._acknowledged))
        site.wait("the first write", lambda: self._acknowledged.exists() and self._acknowledged.read_bytes())

    def count(self):
        return struct.unpack("q", self._acknowledged.read_bytes())[0]

    def add_archive(self):
        """It makes the volume too large to be copied whole."""
        (archive := self.files / "archive").mkdir()
        with (archive / "large").open("wb") as file:
            file.write(os.urandom(1000))
            file.truncate(130 << 20)
        (archive / "photo").write_bytes(os.urandom(1000))
        (archive / "same").hardlink_to(archive / "photo")
        (archive / "link").symlink_to("photo")
        return archive

    def restored(self, name):
        [access] = json.loads(self._site.type("volume", "backups", "-password", "-json", name))
        shutil.rmtree(target := self._place / f"restored-{name}", ignore_errors=True)
        words = ["restic", "--no-cache", "-r", access["Repository"], "restore", "latest", "-t", target]
        subprocess.run(words, env=os.environ | {"RESTIC_PASSWORD": access["Password"]}, check=True)
        target.chmod(0o755)
        return next(target.iterdir())

    def back_up_and_check(self):
        """Returns the restored second volume."""
        rows, count = set(self._site.rows), self.count()
        self._site.type("volume", "backup", "pg")
        databases, files = self.restored("pg"), self.restored("files")
        with closing(sqlite3.connect(databases / "app.db")) as database:
            assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
            plus, minus = (amount for (amount,) in database.execute("select amount from accounts"))
        mapped = (files / "mapped").read_bytes()
        first, last = struct.unpack("qq", mapped[:8] + mapped[-8:])
        assert plus == -minus and plus >= first >= last >= max(count, plus - 1)
        (databases / "data/postmaster.pid").unlink()
        recovered = subprocess.run(
            [f"{BIN}/postgres", "--single", "-F", "-D", databases / "data", "postgres"],
            input="select id from rows\n",
            user="nobody",
            cwd="/",
            capture_output=True,
            text=True,
            check=True,
        )
        assert rows <= set(recovered.stdout.split('"'))
        return files


@pytest.mark.parametrize(
    "backups", [2, pytest.param(200, marks=[pytest.mark.long, pytest.mark.timeout(7200)])]
)
def test_backups_under_writes_restore_to_one_moment_and_restart_nothing(place, backups):  # noqa: F811
    with running(place / "c", nodes=1) as site, site:
        application = Application(site, place)
        archive = application.add_archive()
        started = site.sql("select pg_postmaster_start_time()")
        for _ in range(backups):
            assert described(application.back_up_and_check() / "archive") == described(archive)
            before = (archive / "photo").stat()
            (archive / "photo").write_bytes(os.urandom(1000))
            os.utime(archive / "photo", ns=(before.st_atime_ns, before.st_mtime_ns))
        assert site.sql("select pg_postmaster_start_time()") == started
        assert " frozen " in site.type("volume", "backups", "pg")
        assert not list(site.home().place.rglob("stills/*"))
