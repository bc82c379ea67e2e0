"""How long planned work keeps an application from working: the freeze of a backup, and a replacement. Needs root."""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from tests.meta.bench.report import Figure
from tests.support.ingress import APP, CADDY
from tests.support.members import members
from tests.system.agents.test_database import BIN, running
from tests.system.agents.test_held_requests import Shop

_REPEATS = 3
_BACKUP_S = 3600
#: pgbench's tables have about 15 MB for each unit.
_PGBENCH_SCALE = 135
#: a writer of the volume that notes how long it did not run.
_CLOCK = """
import sys, time
before = time.monotonic()
while True:
    time.sleep(0.005)
    before, gap = (now := time.monotonic()), now - before
    if gap > 0.02:
        print(gap, file=open(sys.argv[1], "a"), flush=True)
"""
_CLOCK_JOB = """
job "clock" {
  group "clock" {
    volume "pg" { source = "pg" }
    update { min_healthy_time = "0s" }
    task "clock" {
      driver = "raw_exec"
      config {
        command = "%s"
        args = ["%s", "%s"]
      }
      volume_mount {
        volume = "pg"
        destination = "/pg"
      }
    }
  }
}
"""
_SLOW_START = "import runpy, time\ntime.sleep(1)\nrunpy.run_path(%r, run_name='__main__')\n"


def run(scale):
    if os.geteuid() != 0 or not (BIN and shutil.which("restic") and shutil.which(CADDY)):
        print("pauses: skipped, because it needs root, PostgreSQL, restic and Caddy")
        return
    yield replacement()
    yield database(max(1, round(_PGBENCH_SCALE * scale)))
    yield small_files(int(1_000_000 * scale))


@contextmanager
def backed_up_site():
    """PostgreSQL and the clock write the volume `pg`."""
    with tempfile.TemporaryDirectory() as name:
        place = Path(name)
        place.chmod(0o755)
        for each in ("socket", "backups"):
            (place / each).mkdir()
            (place / each).chmod(0o777)
        with running(place / "c", nodes=1) as site:
            site.deploy()
            site.target(site.backups, "verify_data = false")
            site.backup_block('cron = "never"')
            (script := place / "clock.py").write_text(_CLOCK)
            site.type("job", "run", text=_CLOCK_JOB % (sys.executable, script, place / "gaps"))
            yield site


def freezes(site, backups):
    """The longest standstill of the clock in each backup, and the time of the last backup."""
    gaps, longest = site.backups.with_name("gaps"), []
    for _ in range(backups):
        gaps.write_text("0\n")
        began_s = time.monotonic()
        done = site.cluster.run("volume", "backup", "pg", timeout_s=_BACKUP_S)
        assert not done.returncode, done.stderr
        longest.append(max(map(float, gaps.read_text().split())))
    return longest, {"whole backup, s": time.monotonic() - began_s}


def database(units):
    with backed_up_site() as site:
        pgbench = [f"{BIN}/pgbench", "-h", site.socket, "-U", "app"]
        subprocess.run([*pgbench, "-iq", f"-s{units}", "postgres"], check=True, capture_output=True)
        # as after hours of such a load, pages are written to the large files all the time
        site.sql("alter system set checkpoint_timeout = '30s'; select pg_reload_conf(); checkpoint")
        load = [*pgbench, "-n", "-c4", "-R100", f"-T{_REPEATS * _BACKUP_S}", "postgres"]
        with subprocess.Popen(load, stdout=subprocess.DEVNULL) as writes:
            try:
                time.sleep(45)
                longest, phases = freezes(site, _REPEATS)
                assert writes.poll() is None
            finally:
                writes.terminate()
    what = f"freeze of PostgreSQL with {15 * units} MB under 100 transactions a second; the longest of {_REPEATS}"
    return Figure("pauses database", max(longest), "s", "lower", what, phases=phases, repeats=longest)


def small_files(count):
    with backed_up_site() as site:
        top = Path(site.volume().host_path, "files")
        for number in range(count):
            directory = top / str(number // 1000)
            if number % 1000 == 0:
                directory.mkdir(parents=True)
            (directory / str(number)).write_bytes(os.urandom(100))
        longest, phases = freezes(site, 1)
    what = f"freeze in the first backup of a volume with {count} small files"
    return Figure("pauses small files", max(longest), "s", "lower", what, phases=phases, repeats=longest)


def replacement():
    with tempfile.TemporaryDirectory() as name, members(Path(name), 2) as machines:
        shop = Shop(machines, bridge=True)
        (app := Path(name, "slow_start.py")).write_text(_SLOW_START % str(APP))
        held = [
            shop.serves_each_order_once(lambda version=version: shop.deploy(str(version), app=str(app)))
            for version in range(2, 7)
        ]
    what = "the slowest request while the only instance, which starts in 1 s, is replaced; median of 5"
    return Figure("pauses replacement", median(held), "s", "lower", what, repeats=held)
