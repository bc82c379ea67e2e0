"""The guide to multiregion jobs, on two regions of real agents."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from contrib.cluster.local import LocalCluster
from tests.support.harness import wait_for
from tests.support.loopback import logs, reserve_subnet

pytestmark = pytest.mark.timeout(300)

EXAMPLE = Path(__file__).parents[3] / "contrib/jobs/multiregion.nomad.hcl"


@pytest.fixture
def regions(tmp_path):
    first = LocalCluster(tmp_path / "global", servers=1, nodes=1, subnet=reserve_subnet())
    west = LocalCluster(
        tmp_path / "west", servers=1, nodes=1, subnet=reserve_subnet(), region="west", beside=first
    )
    with ExitStack() as cleaning:
        for cluster in (first, west):
            cleaning.callback(cluster.stop)
            cluster.start()
        for cluster in (first, west):

            def is_ready(cluster=cluster):
                return cluster.ready_nodes() == 1 and len(cluster.read("region", "list", "-json") or []) == 2

            wait_for("both regions and a node", is_ready, 90, lambda: logs(first) + logs(west))
        yield first, west


def test_a_bad_version_fails_in_the_first_region_and_never_reaches_the_second(regions, tmp_path):
    first, west = regions
    planned = first.run("job", "plan", str(EXAMPLE))
    assert planned.returncode == 1 and 'Region "west"' in planned.stdout, planned.stdout + planned.stderr
    done = first.run("job", "run", str(EXAMPLE))
    assert done.returncode == 0 and "is deployed in all its regions" in done.stdout, done.stdout + done.stderr
    assert "howdy from west" in west.run("job", "logs", "greeter").stdout
    assert first.run("job", "logs", "greeter").stdout.count("hello from global") == 2
    before = [each["ID"] for each in west.read("job", "allocs", "-json", "greeter")]

    bad = tmp_path / "bad.nomad.hcl"
    text = EXAMPLE.read_text().replace("exec sleep infinity", "exit 1")
    once = "restart {\nattempts = 0\n}\nreschedule {\nattempts = 0\nunlimited = false\n}\n"
    bad.write_text(text.replace('task "greeter" {', once + 'task "greeter" {'))
    done = west.run("job", "run", str(bad))
    assert done.returncode == 1 and "has failed in global, west" in done.stdout + done.stderr, done
    shown = [line.split() for line in first.run("job", "status", "greeter").stdout.splitlines()]
    assert ["west", "<none>", "failed", "region", '"global"', "has", "failed"] in shown, shown
    assert len(west.read("job", "history", "-json", "greeter")) == 1
    assert [each["ID"] for each in west.read("job", "allocs", "-json", "greeter")] == before
    assert len(first.read("job", "history", "-json", "greeter")) == 3, "the first region has reverted"

    done = first.run("job", "stop", "-global", "-yes", "greeter")
    assert done.returncode == 0, done.stdout + done.stderr
    for cluster in regions:

        def is_stopped(cluster=cluster):
            return all(
                each["ClientStatus"] != "running"
                for each in cluster.read("job", "allocs", "-json", "greeter")
            )

        wait_for("the tasks to end", is_stopped, 30)
