"""Two regions of three servers, each machine on a network of its own: joined, parted, and joined again."""

import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from contrib.cluster.local import ENCAMP, LocalCluster, Member
from tests.support.harness import wait_for
from tests.support.loopback import logs
from tests.support.machines import Network, network

pytestmark = [pytest.mark.root, pytest.mark.timeout(600)]

JOB = """
job "{name}" {{
  region = "{region}"
  group "g" {{
    task "t" {{
      driver = "raw_exec"
      config {{
        command = "/bin/sleep"
        args    = ["100000"]
      }}
      resources {{
        cpu    = 50
        memory = 32
      }}
    }}
  }}
}}
"""


class Regions:
    """Region global, and region west, which names the servers of the first."""

    def __init__(self, directory: Path, servers: int) -> None:
        self.east = LocalCluster(directory / "east", servers=servers, nodes=1, subnet="10.77.1")
        self.west = LocalCluster(
            directory / "west", servers=servers, nodes=1, subnet="10.77.2", region="west", beside=self.east
        )
        self.both = (self.east, self.west)
        self.net: Network

    def members(self) -> list[Member]:
        return [member for cluster in self.both for member in cluster.members.values()]

    def told(self) -> str:
        return "\n".join(map(logs, self.both))

    def alive(self, cluster: LocalCluster, region: str) -> int:
        """How many servers of a region the first server of a cluster sees."""
        found = cluster.read("region", "list", "-json") or []
        return next((each["Alive"] for each in found if each["Name"] == region), 0)

    def see_each_other(self) -> bool:
        count = len(self.east.servers)
        return self.alive(self.east, "west") == count == self.alive(self.west, "global")

    def run(self, cluster: LocalCluster, name: str, region: str) -> None:
        path = cluster.directory / f"{name}.hcl"
        path.write_text(JOB.format(name=name, region=region))
        done = cluster.run("job", "run", "-detach", str(path), server=list(cluster.servers)[-1])
        assert done.returncode == 0, done.stdout + done.stderr + self.told()

    def running(self, cluster: LocalCluster) -> dict[str, str]:
        """Running allocations: job -> id."""
        jobs = [each["ID"] for each in cluster.read("job", "status", "-json") or []]
        allocs = [each for job in jobs for each in cluster.read("job", "allocs", "-json", job) or []]
        return {each["JobID"]: each["ID"] for each in allocs if each["ClientStatus"] == "running"}

    def part(self) -> None:
        """Cut every link between the regions."""
        for one in self.east.members.values():
            self.net.cut(one.address, *(other.address for other in self.west.members.values()))


@pytest.fixture
def regions(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Regions]:
    made = Regions(tmp_path, request.param)
    with ExitStack() as cleaning:
        made.net = cleaning.enter_context(network(*(member.address for member in made.members())))
        for member in made.members():
            member.prefix = made.net.at(member.address)
        for cluster in made.both:
            cleaning.callback(cluster.stop)
            cluster.start()
        wait_for("both regions", made.see_each_other, 90, made.told)
        for cluster in made.both:
            wait_for("a node", lambda cluster=cluster: cluster.ready_nodes() == 1, 60, made.told)
        yield made


@pytest.mark.parametrize("regions", [1], indirect=True)
def test_jobs_logs_and_refusals_cross_regions(regions: Regions) -> None:
    east, west = regions.both
    regions.run(east, "far", "west")
    found = wait_for("the job", lambda: regions.running(west), 40, regions.told)
    assert list(found) == ["far"] and not regions.running(east)
    done = east.run("alloc", "exec", "-region", "west", found["far"], "/bin/echo", "from afar")
    assert done.stdout.strip() == "from afar", done.stderr
    listed = [line.split() for line in east.run("region", "list").stdout.splitlines()]
    assert [(row[0], row[-1]) for row in listed] == [("Name", "Local"), ("global", "true"), ("west", "false")]
    assert "no job" in east.run("job", "status", "far").stderr
    assert "there is no region 'north'" in east.run("job", "status", "-region", "north").stderr
    regions.part()
    done = east.run("job", "status", "-region", "west")
    assert done.returncode == 1 and "west" in done.stderr
    regions.run(east, "near", "global")
    wait_for("own work", lambda: "near" in regions.running(east), 40, regions.told)


@pytest.mark.long
@pytest.mark.parametrize("regions", [3], indirect=True)
def test_regions_part_and_meet_again_while_all_keys_change(regions: Regions, tmp_path: Path) -> None:
    east, west = regions.both
    regions.run(east, "far", "west")
    regions.run(west, "back", "global")
    before = [
        wait_for("the job", lambda cluster=cluster: regions.running(cluster), 40, regions.told)
        for cluster in regions.both
    ]
    assert [list(each) for each in before] == [["back"], ["far"]]
    regions.part()
    # half of the pool is silent at once: each server first doubts its own links, which doubles the usual 40 s and more
    wait_for("both to know it", lambda: not regions.alive(east, "west") + regions.alive(west, "global"), 240)
    assert "all of its servers have failed" in east.run("job", "status", "-region", "west").stderr
    for cluster in regions.both:
        regions.run(cluster, "alone", cluster.region)
    _rotate(regions, tmp_path)
    regions.net.heal()
    wait_for("both to see each other again", regions.see_each_other, 120, regions.told)
    regions.run(east, "later", "west")
    wait_for("all work", lambda: set(regions.running(west)) == {"far", "alone", "later"}, 40, regions.told)
    after = [regions.running(cluster) for cluster in regions.both]
    assert after[0]["back"] == before[0]["back"] and after[1]["far"] == before[1]["far"]


def _times_read(member: Member) -> int:
    return (member.place / "agent.log").read_text().count("configuration was reloaded")


def _times_up(member: Member) -> int:
    return (member.place / "agent.log").read_text().count(" is up: ")


def _rotate(regions: Regions, tmp_path: Path) -> None:
    """Give all agents another cluster key, as the manual says."""

    def keygen(*arguments: str) -> None:
        subprocess.run([ENCAMP, "operator", "keygen", *arguments], check=True, stdout=subprocess.DEVNULL)

    keys, both, new = regions.east.keys, tmp_path / "both", tmp_path / "new"
    keygen("-from", str(keys / "cluster.key"), "-add", str(both))
    first, second = (both / "cluster.key").read_text().splitlines(keepends=True)
    turned, newest = tmp_path / "turned.key", tmp_path / "newest.key"
    for file, text in ((turned, second + first), (newest, second)):
        file.touch(0o600)
        file.write_text(text)
    keygen("-from", str(newest), str(new))
    for cluster_key, rest in ((both / "cluster.key", both), (turned, None), (new / "cluster.key", new)):
        shutil.copy(cluster_key, keys / "cluster.key")
        for name in ("node.key", "operator.key") if rest is not None else ():
            shutil.copy(rest / name, keys / name)
        for cluster in regions.both:
            for name, member in cluster.members.items():
                if rest is not None:
                    read = _times_read(member)
                    member.signal(signal.SIGHUP)
                    wait_for(
                        "the keys to be read",
                        lambda m=member, read=read: _times_read(m) > read,
                        40,
                        regions.told,
                    )
                    continue
                if name in cluster.nodes:
                    continue
                member.stop()
                assert member.process is not None
                member.process.wait(40)
                starts = _times_up(member)
                member.start()
                wait_for(
                    f"{name} to be up",
                    lambda m=member, starts=starts: _times_up(m) > starts,
                    40,
                    regions.told,
                )
                wait_for(f"{name} to be back", lambda c=cluster: c.ready_nodes() == 1, 60, regions.told)
