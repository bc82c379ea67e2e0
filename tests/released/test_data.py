"""What each release left on disk is opened by this version, whole: the archives that make.py has made."""

import fcntl
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from contrib.cluster.local import LocalCluster
from tests.released.archives import opened, said
from tests.released.make import CLOCK, WEBHOOK, backup_target
from tests.released.sources import COMMITS
from tests.support.forkserver import fork_server
from tests.support.harness import wait_for
from tests.support.loopback import logs, reserve_subnet
from tests.support.webkit import Handler, Web, serving

__all__ = ["fork_server"]


@pytest.fixture(params=COMMITS)
def level(request: pytest.FixtureRequest) -> int:
    return request.param


@pytest.fixture
def cluster(level: int) -> Iterator[LocalCluster]:
    with opened(f"level{level}") as directory:
        cluster = LocalCluster(directory, servers=1, nodes=1, subnet=reserve_subnet())
        try:
            cluster.start()
            wait_for("the node", lambda: cluster.ready_nodes() == 1, 60, lambda: logs(cluster))
            yield cluster
        finally:
            cluster.stop()


class Webhook(Handler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()


def check_level_4(cluster: LocalCluster) -> None:
    """Each of these needs a secret that the release has encrypted."""
    assert "shop.example.com" in said(cluster, "route", "list")
    assert said(cluster, "ingress", "ca") == (cluster.directory / "routes-ca.pem").read_text()

    host, port = WEBHOOK
    # all archives name this one address, so their tests take turns
    with Path(__file__).open() as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)
        with serving(Web({"/kept": b""}, host, Webhook, port)) as webhook:
            said(cluster, "notifier", "test", "ops")
    assert "/kept" in webhook.paths

    def row() -> str:
        return Path(cluster.read("volume", "status", "-json", "data")["HostPath"], "row").read_text()

    def is_ready() -> bool:
        volume = cluster.read("volume", "status", "-json", "data")
        return volume["State"] == "ready" and Path(volume["HostPath"]).is_dir()

    wait_for("the volume", is_ready, 60, lambda: said(cluster, "volume", "status", "data"))
    assert row() == "written after the backup"
    if shutil.which("restic"):
        said(cluster, "backup-target", "apply", backup_target(cluster))
        said(cluster, "volume", "restore", "data")
        assert row() == "backed up"


def check_level_5(cluster: LocalCluster) -> None:
    assert '"Sticky": "cookie"' in said(cluster, "job", "inspect", "sticky")
    assert '"Subpath": "uploads"' in said(cluster, "job", "inspect", "mounting")
    # the release has recorded which directory holds the volume, and the archive's is only a copy of it
    wait_for("the refusal", lambda: "volume accept" in said(cluster, "volume", "status", "data"), 60)
    said(cluster, "volume", "accept", "data")


def check_level_6(cluster: LocalCluster) -> None:
    """A new allocation needs the upload and the encrypted value."""
    said(cluster, "job", "restart", "-yes", "-reschedule", "shipped")
    assert "uploaded encrypted" in said(cluster, "job", "logs", "shipped")


def test_everything_is_there_and_goes_on(cluster: LocalCluster, level: int) -> None:
    # the log and the snapshot under it
    jobs = {job["ID"]: job for job in cluster.read("job", "status", "-json")}
    since = {
        "web": 1,
        "done": 1,
        "clock": 1,
        "reader": 2,
        "routed": 4,
        "sticky": 5,
        "mounting": 5,
        "shipped": 6,
    }
    assert set(jobs) == {job for job, first in since.items() if first <= level}
    if level >= 2:
        assert said(cluster, "var", "get", "-item", "word", "app/word") == "kept"
        assert [each["Name"] for each in cluster.read("volume", "status", "-json")] == ["data"]
        # its template and its token need the keys of that release
        wait_for("the reader", lambda: cluster.run("job", "logs", "reader").stdout.count("kept") == 2, 60)
        wait_for("its service", lambda: cluster.read("service", "info", "-json", "reader"))
    if level >= 3:
        assert "Denied" in cluster.run("intention", "check", "reader", "web").stdout
        assert "/ 500" in said(cluster, "quota", "status", "small")
        (cluster.directory / "applied/declared.nomad.hcl").rename(cluster.directory / "declared.nomad.hcl")
        (cluster.directory / "applied/clock.nomad.hcl").write_text(CLOCK)
        # only the release's record says that this job belongs to the folder
        said(cluster, "apply", "-yes", "-prune", "-set", "applied", str(cluster.directory / "applied"))
        wait_for(
            "the pruning",
            lambda: cluster.run("job", "status", "-namespace", "team", "declared").returncode,
            60,
        )
    if level >= 6:
        check_level_6(cluster)
    if level >= 5:
        check_level_5(cluster)
    if level >= 4:
        check_level_4(cluster)
    versions = cluster.read("job", "history", "-json", "web")
    assert [version["Version"] for version in versions] == [1, 0]
    assert versions[1]["VersionTag"]["Name"] == "good"
    assert "echo first version" in said(cluster, "job", "inspect", "-version", "0", "web")
    # the node's own store, and the directories of its allocations: what has ended can be read
    assert said(cluster, "job", "logs", "done").endswith("done\n")

    def runs_again() -> bool:
        allocs = (cluster.read("job", "status", "-json", "web") or {"Allocations": []})["Allocations"]
        running = [alloc for alloc in allocs if alloc["ClientStatus"] == "running"]
        return len(running) == 1 and running[0]["JobVersion"] == 1

    wait_for("the service to run again", runs_again, 40, lambda: logs(cluster))
    # a backup takes the place of all that came later
    said(cluster, "job", "stop", "-purge", "-detach", "web")
    said(cluster, "operator", "snapshot", "restore", "-yes", str(cluster.directory / "backup.snap"))
    wait_for("the job to be back", runs_again, 40, lambda: logs(cluster))
