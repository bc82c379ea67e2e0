"""Networks of allocations after crashes, reboots and changes by others, in a network of the test's own."""

import asyncio
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.model.node import Node
from daemon.model.resources import AllocatedPort
from daemon.node.network import networks, programs
from daemon.node.network.links import is_namespace
from daemon.node.network.networks import Networks
from daemon.node.network.plan import Bridge, port_name
from daemon.node.network.programs import NAMESPACES, NetworkProblem
from tests.support.own_network import needs_networks, own_network, run
from tests.support.serverkit import make_node

pytestmark = [pytest.mark.root, needs_networks]

#: allocations; all tests of this machine share its list of namespaces.
A, B = f"a{os.getpid()}", f"b{os.getpid()}"
PORTS = (AllocatedPort(label="http", value=20001, to=80),)


@pytest.fixture(autouse=True)
def machine() -> Iterator[None]:
    with own_network():
        yield


def opened(directory: Path, bridge: Bridge = Bridge()) -> Networks:  # noqa: B008 - it is frozen
    made = Networks(bridge, directory)
    made.open()
    return made


def attach(made, alloc_id, ports):
    return made.attach({alloc_id: ports})[0]


def left() -> tuple[list[str], str, str]:
    """Everything of the machine's network that an allocation may leave behind."""
    links = [str(link["ifname"]) for link in programs.links()]
    rules = "\n".join(line for line in programs.filter_rules().splitlines() if line.startswith("-A"))
    return links, run("nft", "list", "tables", "ip").replace("table ip filter\n", ""), rules


NOTHING = (["lo"], "", "")


def test_a_crash_after_any_step_leaves_nothing_that_the_next_agent_does_not_complete_or_remove(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each program that is run is once the last one before the agent is killed."""
    real = programs.run
    for allowed in range(20):
        calls = iter(range(allowed))

        def dies(*words: str, text: str = "", calls: Iterator[int] = calls) -> str:
            if next(calls, None) is None:
                raise KeyboardInterrupt
            return real(*words, text=text)

        killed = opened(tmp_path / str(allowed))
        monkeypatch.setattr(programs, "run", dies)
        try:
            attach(killed, A, PORTS)
            is_done = True
        except KeyboardInterrupt:
            is_done = False
        monkeypatch.setattr(programs, "run", real)
        killed.close()
        completing = opened(tmp_path / str(allowed))
        assert completing.problem == ""
        network = attach(completing, A, PORTS)
        inside = run("ip", "-n", Path(network.namespace).name, "-4", "-o", "address", "show", "eth0")
        assert f" {network.address}/20 " in inside
        assert f"{network.address} . 80" in run("nft", "list", "map", "ip", "encamp-nat", "everywhere")
        completing.close()
        removing = opened(tmp_path / str(allowed))
        removing.keep_only(())
        removing.close()
        assert left() == NOTHING and not list(NAMESPACES.glob(f"encamp-{A}"))
        if is_done:
            assert allowed > 3
            return
    raise AssertionError("it never got to the end")


def test_a_reboot_takes_the_networks_and_they_are_made_again_with_their_addresses(tmp_path: Path) -> None:
    before = opened(tmp_path)
    first, second = attach(before, A, PORTS), attach(before, B, ())
    before.close()
    for network in (first, second):
        run("ip", "netns", "delete", Path(network.namespace).name)
    run("ip", "link", "delete", "encamp")
    run("nft", "flush", "ruleset")
    # where /run is kept on a disk, the file is still there, and no namespace
    Path(first.namespace).touch()
    after = opened(tmp_path)
    after.keep_only({A, B})
    assert (attach(after, B, ()), attach(after, A, PORTS)) == (second, first)
    assert is_namespace(Path(first.namespace))
    after.keep_only(())
    after.close()
    assert left() == NOTHING


def test_the_bridge_is_accepted_where_the_node_drops_what_it_should_forward(tmp_path: Path) -> None:
    run("iptables", "-P", "FORWARD", "DROP")
    made = opened(tmp_path)
    attach(made, A, PORTS)
    assert left()[2].count("encamp") == 2
    run("iptables", "-F", "FORWARD")
    made.repair()
    assert left()[2].count("encamp") == 2
    made.detach([A])
    made.close()
    assert left() == NOTHING


def test_a_second_agent_on_the_machine_leaves_the_bridge_to_the_first_one(tmp_path: Path) -> None:
    first = opened(tmp_path / "one")
    assert "another agent" in opened(tmp_path / "two").problem
    attach(first, A, PORTS)
    first.close()
    # the first agent is only being restarted
    second = opened(tmp_path / "two")
    assert f"belongs to {tmp_path / 'one'}" in second.problem
    second.close()
    again = opened(tmp_path / "one")
    assert again.problem == ""
    again.close()
    # an agent of which nothing is left: the next one clears up
    (tmp_path / "one").rename(tmp_path / "gone")
    third = opened(tmp_path / "two")
    third.close()
    assert (third.problem, left()) == ("", NOTHING)
    assert not is_namespace(NAMESPACES / f"encamp-{A}")


def test_running_allocations_keep_their_bridge_when_the_configuration_names_another(tmp_path: Path) -> None:
    before = opened(tmp_path)
    network = attach(before, A, ())
    before.close()
    other = Bridge(name="other", subnet="10.9.0.0/24")
    after = opened(tmp_path, other)
    assert attach(after, A, ()) == network
    after.detach([A])
    after.close()
    new = opened(tmp_path, other)
    assert attach(new, B, ()).address == "10.9.0.2"
    new.detach([B])
    new.close()


def test_a_node_without_networks_says_why(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    node = Node(id="n", name="n")
    good = opened(tmp_path)
    assert [each.mode for each in good.advertise(node).node_resources.networks] == ["bridge"]
    good.close()
    run("ip", "link", "add", "lan", "type", "bridge")
    run("ip", "address", "add", "172.26.65.1/24", "dev", "lan")
    run("ip", "link", "set", "lan", "up")
    taken = opened(tmp_path)
    taken.close()
    assert "overlaps 172.26.65.0/24 of lan" in taken.problem
    with pytest.raises(NetworkProblem, match="overlaps"):
        attach(taken, A, ())
    monkeypatch.setattr(programs, "_PATH", "/nowhere")
    poor = opened(tmp_path)
    assert "not installed (Debian: iproute2)" in poor.problem
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    user = opened(tmp_path)
    assert "only root" in user.problem
    assert user.advertise(node).attributes["network.bridge.problem"] == user.problem
    assert user.advertise(node).node_resources.networks == ()


def test_a_removal_that_fails_is_repeated_by_the_next_agent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = opened(tmp_path)
    attach(made, A, PORTS)

    def fails(lines: object, **_: object) -> None:
        raise NetworkProblem("not now")

    monkeypatch.setattr(networks.programs, "ip", fails)
    with pytest.raises(NetworkProblem):
        made.detach([A])
    monkeypatch.undo()
    made.close()
    after = opened(tmp_path)
    after.keep_only(())
    after.close()
    assert left() == NOTHING


def test_a_port_at_an_ipv6_address_is_refused_and_leaves_nothing(tmp_path: Path) -> None:
    made = opened(tmp_path)
    with pytest.raises(NetworkProblem, match="'http' is at fd::1"):
        attach(made, A, (AllocatedPort(label="http", value=20001, host_ip="fd::1"),))
    made.detach([A])
    made.close()
    assert left() == NOTHING


def test_a_range_of_ipv6_that_the_machine_uses_is_refused(tmp_path: Path) -> None:
    run("ip", "route", "add", "fd00:a1::/64", "dev", "lo")
    made = opened(tmp_path, Bridge(subnet_ipv6="fd00:a1::/80"))
    made.close()
    assert "overlaps fd00:a1::/64 of lo" in made.problem


async def test_an_idle_node_says_while_another_network_has_its_range(tmp_path, monkeypatch):
    monkeypatch.setattr("daemon.node.network.networks._REPAIR_S", 0.05)
    made, changes = opened(tmp_path), asyncio.Queue()
    watching = asyncio.create_task(made.watch(lambda: changes.put_nowait(made.advertise(make_node()))))
    for verb, is_taken in (("add", True), ("delete", False)):
        run("ip", "route", verb, "172.26.0.0/16", "dev", "lo")
        node = await asyncio.wait_for(changes.get(), 30)
        assert ("network.bridge.problem" in node.attributes) is is_taken
    watching.cancel()
    made.close()


def count_runs(monkeypatch):
    real, runs = programs.run, []

    def counted(*words, text=""):
        runs.append(words[0])
        return real(*words, text=text)

    monkeypatch.setattr(programs, "run", counted)
    return runs


def test_allocations_that_come_and_go_together_share_the_runs_of_programs(tmp_path, monkeypatch):
    made = opened(tmp_path)
    attach(made, A, PORTS)
    wanted = {f"{B}-{n}": (AllocatedPort(label="http", value=21000 + n, to=80),) for n in range(5)}
    runs = count_runs(monkeypatch)
    given = made.attach(wanted)
    assert runs == ["ip", *5 * ["nsenter"], "nft"]
    rules = run("nft", "list", "map", "ip", "encamp-nat", "everywhere")
    for number, network in enumerate(given):
        assert f" {network.address}/20 " in run("nsenter", f"--net={network.namespace}", "ip", "address")
        assert f"tcp . {21000 + number} : {network.address} . 80" in rules
    runs.clear()
    made.detach(wanted)
    assert runs == ["ip", "nft", *(["conntrack"] if shutil.which("conntrack", path=programs._PATH) else [])]
    assert left()[0] == ["lo", "encamp", port_name(A)]
    assert not list(NAMESPACES.glob(f"encamp-{B}-*"))
    assert "21000" not in run("nft", "list", "map", "ip", "encamp-nat", "everywhere")
    made.detach([A])
    made.close()
    assert left() == NOTHING


def test_a_network_that_was_only_half_made_again_is_completed_by_the_next_try(tmp_path, monkeypatch):
    made = opened(tmp_path)
    network = attach(made, A, PORTS)
    run("ip", "link", "delete", port_name(A))
    real = programs.ip

    def fails_inside(lines, namespace=""):
        if namespace:
            raise NetworkProblem("not now")
        real(lines)

    monkeypatch.setattr(programs, "ip", fails_inside)
    with pytest.raises(NetworkProblem):
        attach(made, A, PORTS)
    monkeypatch.undo()
    assert attach(made, A, PORTS) == network
    assert f" {network.address}/20 " in run("nsenter", f"--net={network.namespace}", "ip", "address")
    made.detach([A])
    made.close()


def test_a_repair_that_waited_for_the_last_removal_makes_no_bridge(tmp_path):
    class Overtaken:
        """A lock that lets the removal go first."""

        def __enter__(self):
            made._lock = real
            made.detach([A])

        def __exit__(self, *_):
            pass

    made = opened(tmp_path)
    attach(made, A, PORTS)
    real, made._lock = made._lock, Overtaken()
    made.repair()
    made.close()
    assert left() == NOTHING


def test_rules_that_are_behind_a_last_reject_move_in_front_of_it(tmp_path):
    run("iptables", "-P", "FORWARD", "DROP")
    run("iptables", "-A", "FORWARD", "-d", "192.0.2.1", "-j", "DROP")
    made = opened(tmp_path)
    attach(made, A, PORTS)
    run("iptables", "-I", "FORWARD", "2", "-j", "REJECT")
    for _ in range(2):
        made.repair()
        assert [line.partition("-j ")[2][:4] for line in left()[2].splitlines()] == [
            "DROP",
            "ACCE",
            "ACCE",
            "REJE",
        ]
    made.detach([A])
    made.close()
    assert "encamp" not in left()[2]


@pytest.mark.parametrize(("uplink", "expected"), [(1400, 1400), (9000, 1500)])
def test_links_have_the_mtu_of_the_default_route_up_to_that_of_ethernet(tmp_path, uplink, expected):
    run("ip", "link", "add", "up0", "mtu", str(uplink), "up", "type", "veth", "peer", "name", "up1")
    run("ip", "route", "add", "default", "dev", "up0")
    made = opened(tmp_path)
    network = attach(made, A, PORTS)
    assert f" mtu {expected} " in run("nsenter", f"--net={network.namespace}", "ip", "link", "show", "eth0")
    assert [programs.links("dev", name)[0]["mtu"] for name in ("encamp", port_name(A))] == [expected] * 2
    made.detach([A])
    made.close()


def test_a_repair_brings_the_bridge_up_and_says_what_still_blocks_it(tmp_path):
    def blockage_after(*command):
        run(*command)
        made.repair()
        return made.blockage

    made = opened(tmp_path)
    attach(made, A, PORTS)
    assert not blockage_after("ip", "link", "set", "encamp", "down")
    assert "encamp:" in run("ip", "link", "show", "up")
    assert not blockage_after("sysctl", "net.ipv4.ip_forward=0")
    assert run("sysctl", "-n", "net.ipv4.ip_forward") == "1\n"
    assert not blockage_after("iptables", "-P", "FORWARD", "DROP")
    chain = (
        "add table inet own; add chain inet own wall { type filter hook forward priority 0; policy drop; }"
    )
    assert "inet own wall" in blockage_after("nft", chain)
    assert blockage_after("nft", "add rule inet own wall ct state established,related accept")
    assert not blockage_after("nft", "add rule inet own wall oifname encamp ct status dnat accept")
    made.detach([A])
    made.close()
