"""Three servers and three nodes on machines of their own: links cut and lossy, leaders killed, disks full or broken."""

import os
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import NodeStatus
from daemon.model.errors import EncampError, Unavailable
from daemon.rpc.timeouts import BEAT_S, EXPIRY_S
from tests.support.banks import bank
from tests.support.harness import wait_for
from tests.support.hosts import Fewest, Hosts, Submitter, hosts, small_job
from tests.support.jobs import service

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="namespaces and disks need root"),
]
# the stories mostly wait, so they run in groups side by side, each group on one cluster
ELECTIONS, PARTITIONS, NODES = (pytest.mark.xdist_group(f"hosts-{number}") for number in range(3))


@pytest.fixture(scope="module")
def all_hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    with hosts(tmp_path_factory.mktemp("hosts")) as made:
        yield made


@pytest.fixture
def site(all_hosts: Hosts) -> Iterator[Hosts]:
    """The cluster, whole before and after each story."""
    yield all_hosts
    all_hosts.heal()


def all_there(site: Hosts, acknowledged: set[str]) -> None:
    """Every server comes to know everything that was acknowledged."""
    for server in site.cluster.servers:
        wait_for(
            f"{server} to have all that was acknowledged",
            lambda server=server: acknowledged <= site.jobs(server, stale=True),  # type: ignore[misc]
            30,
            lambda: f"it lacks {acknowledged - site.jobs(server, stale=True)}\n{site.told()}",  # noqa: B023
        )


def damage(site: Hosts, leader: str, way: str) -> None:
    """Part the leader from the other servers."""
    others = [site.address(name) for name in site.cluster.servers if name != leader]
    for other in others:
        if way in ("both", "unheard"):
            site.net.cut_one_way(site.address(leader), other)
        if way in ("both", "deaf"):
            site.net.cut_one_way(other, site.address(leader))


@ELECTIONS
@pytest.mark.parametrize("way", bank(["unheard"], ["both", "deaf"]))
def test_a_leader_that_is_cut_off_is_replaced_and_answers_nothing_old(site: Hosts, way: str) -> None:
    leader = wait_for("a leader", site.leader)
    other = site.followers()[0]
    before = site.submit(leader)
    with Submitter(site) as submitter:
        damage(site, leader, way)
        pause_s = site.served_after(time.monotonic(), other)
        after = site.submit(other)
        # who asks the old leader for the truth gets none; what it knew can still be read, with its age
        with pytest.raises(EncampError):
            site.jobs(leader, timeout_s=2)
        known = site.jobs(leader, stale=True)
        assert before in known and after not in known
        members = site.call(leader, api.SERVER_MEMBERS, api.MembersRequest(allow_stale=True))
        assert members.last_contact_ns > 0
        site.net.heal()
        wait_for("the old leader to follow", lambda: after in site.jobs(leader, stale=True), 30, site.told)
    print(f"leader cut off ({way}): {pause_s:.1f} s until another one served")
    assert pause_s < 20
    all_there(site, submitter.acknowledged)


@PARTITIONS
@pytest.mark.parametrize("lost_is_leader", bank([False], [True]), ids=["one link", "the leader alone"])
def test_servers_lose_each_other_and_no_node_goes_down(site: Hosts, lost_is_leader: bool) -> None:
    """Nodes leave the server that has lost the others, before they count as silent; no task runs twice."""
    site.run_job(service("calm", count=3, group="constraint {\n  distinct_hosts = true\n}"))
    leader = wait_for("a leader", site.leader)
    other, third = site.followers()
    lost, parted = (leader, (other, third)) if lost_is_leader else (other, (leader,))
    for node in site.cluster.nodes.values():
        # all of them to the server that will be lost
        for name in site.cluster.servers:
            if name != lost:
                site.net.cut(node.address, site.address(name))
    wait_for(
        "the nodes to gather", lambda: {site.server_of(node) for node in site.cluster.nodes} == {lost}, 40
    )
    site.net.heal()
    # a node that has just moved counts as heard only after its next heartbeat
    heard = time.monotonic() + 2 * BEAT_S
    wait_for("a heartbeat of each", lambda: time.monotonic() > heard)
    wait_for("all nodes", lambda: site.is_whole() and site.leader() == leader, 40, site.told)
    wait_for("all to run", lambda: len(site.running("calm")) == 3, 40, site.told)
    before = site.running("calm")

    def ready() -> int:
        try:
            nodes = site.call(third, api.NODE_LIST, api.Query()).nodes
        except EncampError:
            return len(site.cluster.nodes)  # an election
        return sum(node.status == NodeStatus.READY for node in nodes)

    with Fewest(ready) as fewest:
        site.net.cut(site.address(lost), *map(site.address, parted))
        until = time.monotonic() + 2 * EXPIRY_S
        wait_for("twice the time after which a silent node is down", lambda: time.monotonic() > until)
        # who asks there is served by way of the third server, if it is reached
        assert site.takes(lost) or lost_is_leader
    assert fewest.seen == 3, site.told()
    assert lost not in {site.server_of(node) for node in site.cluster.nodes}
    assert site.running("calm") == before
    site.stop_jobs("calm")


@NODES
def test_a_write_whose_answer_is_lost_does_not_undo_a_later_one(site: Hosts) -> None:
    leader = wait_for("a leader", site.leader)
    asked = site.followers()[0]

    def version(mark: str) -> api.JobRegisterRequest:
        return api.JobRegisterRequest(job=replace(small_job("late"), meta={"mark": mark}))

    def newest() -> str:
        job = site.call(leader, api.JOB_GET, api.IdQuery(id="late")).job
        return str(job.meta["mark"])

    site.call(leader, api.JOB_REGISTER, version("before"))
    site.net.cut_one_way(site.address(leader), site.address(asked))
    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(site.call, asked, api.JOB_REGISTER, version("A"), 30.0)
        wait_for("A to be written", lambda: newest() == "A")
        site.call(leader, api.JOB_REGISTER, version("B"))
        # long enough that the server asked gives its leader up, and sends A again
        wait_for("the silence", lambda: first.done() or site.log_of(asked).get("leader") == "", 30, site.told)
        site.net.heal()
        answer = first.result(40)
    assert newest() == "B"
    assert answer.version == 1
    site.stop_jobs("late")


@ELECTIONS
@pytest.mark.parametrize("number", bank([signal.SIGSTOP], [signal.SIGKILL]), ids=lambda number: number.name)
def test_a_leader_that_dies_or_freezes_is_replaced(site: Hosts, number: signal.Signals) -> None:
    leader = wait_for("a leader", site.leader)
    other = site.followers()[0]
    with Submitter(site) as submitter:
        began = time.monotonic()
        site.cluster.servers[leader].signal(number)
        pause_s = site.served_after(began, other)
        site.heal()
    print(f"leader got {number.name}: {pause_s:.1f} s until another one served")
    assert pause_s < 20
    all_there(site, submitter.acknowledged)


@NODES
def test_one_server_left_refuses_writes_and_tells_what_it_knows(site: Hosts) -> None:
    left, *dead = site.followers() + [site.leader()]
    before = site.submit(left)
    wait_for("it to know that", lambda: before in site.jobs(left, stale=True))
    for name in dead:
        site.cluster.servers[name].signal(signal.SIGSTOP)
    with pytest.raises(Unavailable, match="no leader: .*2 of the 3 servers must be up"):
        site.submit(left, timeout_s=20)
    answer = site.call(left, api.JOB_LIST, api.JobListRequest(allow_stale=True, prefix=before))
    assert [job.id for job in answer.jobs] == [before]
    assert not answer.known_leader and answer.last_contact_ns > 0


@pytest.mark.long
@ELECTIONS
def test_what_is_written_over_a_lossy_link_is_there(site: Hosts) -> None:
    leader = wait_for("a leader", site.leader)
    term = site.log_of(leader)["term"]
    site.net.lose(site.address(leader), 0.1)
    began = time.monotonic()
    written = {site.submit(server, timeout_s=30) for _ in range(5) for server in site.cluster.servers}
    took_s = time.monotonic() - began
    now = site.log_of(site.leader())["term"]
    print(f"10% loss: {len(written)} writes in {took_s:.1f} s, {now - term} elections")
    site.net.heal()
    all_there(site, written)


@ELECTIONS
def test_a_leader_on_a_narrow_link_goes_on_leading(site: Hosts) -> None:
    leader = wait_for("a leader", site.leader)
    term = site.log_of(leader)["term"]
    site.net.narrow(site.address(leader), kbit=8000)
    began = time.monotonic()
    written = {site.submit(leader, size=500_000, timeout_s=30) for _ in range(4)}
    print(f"8 Mbit/s: 2 MB to two servers in {time.monotonic() - began:.1f} s")
    assert (site.leader(), site.log_of(leader)["term"]) == (leader, term)
    site.net.heal()
    all_there(site, written)


@pytest.mark.long
@ELECTIONS
def test_a_leader_with_a_full_disk_hands_over_and_comes_back(site: Hosts) -> None:
    leader = wait_for("a leader", site.leader)
    other = site.followers()[0]
    before = site.submit(leader)
    site.disks[leader].fill()

    def is_replaced() -> bool:
        # what still fits into space that the log has already is taken
        site.takes(other, size=200_000)
        return site.leader() not in ("", leader)

    wait_for("another one to lead", is_replaced, 60, site.told)
    after = site.submit(other, timeout_s=30)
    known = site.jobs(leader, stale=True, timeout_s=30)
    assert before in known
    site.disks[leader].free()
    wait_for("the full one to follow", lambda: after in site.jobs(leader, stale=True), 40, site.told)


@ELECTIONS
def test_a_leader_whose_disk_fails_is_not_trusted_until_it_is_restarted(site: Hosts) -> None:
    leader = wait_for("a leader", site.leader)
    other = site.followers()[0]
    before = site.submit(leader)
    site.disks[leader].fail()
    began = time.monotonic()

    def is_replaced() -> bool:
        # the first write may well be taken: it is on the disks of the two others
        site.takes(other)
        return site.leader() not in ("", leader)

    wait_for("another one to lead", is_replaced, 40, site.told)
    print(f"the leader's disk failed: {site.served_after(began, other):.1f} s until another one served")
    wait_for("it to say so", lambda: "restart" in site.log_of(leader).get("fault", ""), 30, site.told)
    after = site.submit(other, timeout_s=30)
    known = site.jobs(leader, stale=True, timeout_s=30)
    assert before in known and after not in known
    member = site.cluster.servers[leader]
    member.stop()
    assert member.process is not None
    member.process.wait(40)
    site.disks[leader].replug()
    member.start()
    wait_for("it to follow", lambda: site.log_of(leader).get("role") == "follower", 40, site.told)
    all_there(site, {before, after})


STAYS = """
constraint {
  distinct_hosts = true
}
disconnect {
  lost_after = "5m"
  replace    = false
}
"""


@NODES
def test_work_on_a_node_that_is_cut_off_goes_on_or_is_replaced_as_its_job_says(site: Hosts) -> None:
    site.run_job(service("stays", count=3, group=STAYS))
    site.run_job(service("moves", count=2, group="constraint {\n  distinct_hosts = true\n}"))
    wait_for("all to run", lambda: (len(site.running("stays")), len(site.running("moves"))) == (3, 2), 40)

    def known() -> list[str]:
        found = site.call(site.followers()[0], api.ALLOC_LIST, api.AllocListRequest(job="stays"))
        return [each.client_status for each in found.allocations]

    # an allocation whose start the servers have not heard of is lost with its node
    wait_for("the servers to know that", lambda: known() == ["running"] * 3, 40, site.told)
    before = site.running("stays")
    away = next(place.node for place in site.running("moves"))
    site.net.cut(site.address(away))

    def is_replaced() -> bool:
        return len({place.alloc for place in site.running("moves") if place.node != away}) == 2

    wait_for("the work that moves to run elsewhere", is_replaced, 60, site.told)
    assert site.nodes()[away].status == NodeStatus.DISCONNECTED
    assert site.running("stays") == before
    site.net.heal()

    def is_settled() -> bool:
        moved = site.running("moves")
        return len(moved) == 2 == len({place.alloc for place in moved}) and site.is_whole()

    wait_for("nothing to run twice", is_settled, 60, lambda: f"{site.running('moves')}\n{site.told()}")
    assert site.running("stays") == before
    site.stop_jobs("stays", "moves")


@NODES
def test_nodes_whose_server_dies_move_to_another(site: Hosts) -> None:
    dead = site.server_of("node1")
    left = next(name for name in site.cluster.servers if name != dead)
    moving = [name for name in site.cluster.nodes if site.server_of(name) == dead]
    site.cluster.servers[dead].kill()
    began = time.monotonic()
    for name in moving:
        node = wait_for("the nodes", lambda name=name: site.nodes().get(name), 30, site.told)

        def is_reached(id_: str = node.id) -> bool:
            try:
                return bool(site.call(left, api.NODE_STATS, api.IdQuery(id=id_)))
            except EncampError:
                return False

        wait_for(f"{name} to be reached by way of another server", is_reached, 30, site.told)
        assert site.server_of(name) != dead
        seen = site.call(left, api.NODE_GET, api.IdQuery(id=node.id)).node
        assert seen.status == NodeStatus.READY
    print(f"{len(moving)} nodes moved to another server in {time.monotonic() - began:.1f} s")


@NODES
def test_nodes_get_a_new_kernel_one_after_the_other_and_enough_stays_up(site: Hosts) -> None:
    migrate = 'migrate {\n  max_parallel = 1\n  min_healthy_time = "100ms"\n}'
    site.run_job(service("always", count=3, group=migrate))
    wait_for("all to run", lambda: len(site.running("always")) == 3, 40)
    with Fewest(lambda: len(site.running("always"))) as fewest:
        for name, member in site.cluster.nodes.items():
            node_id = site.nodes()[name].id
            site.type("node", "drain", "-enable", "-m", "kernel update", node_id)
            assert name not in {place.node for place in site.running("always")}
            member.stop()
            assert member.process is not None
            member.process.wait(30)
            member.start()
            wait_for(f"{name} to be ready", lambda name=name: site.status_of(name) == "ready", 40, site.told)
            site.type("node", "eligibility", "-enable", node_id)
    assert fewest.seen >= 2
    wait_for("all to run", lambda: len(site.running("always")) == 3, 40, site.told)
    site.stop_jobs("always")
