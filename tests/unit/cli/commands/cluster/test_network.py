"""`encamp cluster network`, against a scripted agent."""

import json

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.commands.cluster import network as cluster_network
from daemon.model.errors import NotFound
from daemon.model.networking.private_network import PairState, PairStatus
from daemon.model.server import ServerHealth

REMEDY = (
    "no packet of {} arrives; open the UDP port 4651 on both nodes, and in the firewall of their provider"
)


@pytest.fixture(autouse=True)
def no_pause(monkeypatch):
    monkeypatch.setattr(cluster_network, "POLL_S", 0)


def member(number, count, state_of):
    pairs = []
    for peer in range(1, count + 1):
        state = state_of(number, peer)
        pair = PairStatus(peer_id=f"id-{peer}", peer_name=f"n{peer}", state=state)
        if state is PairState.CONNECTED:
            pair = replace(pair, delay_ns=number * 500_000, mtu=1420 - number, endpoint=f"10.0.0.{peer}:4651")
        elif state is PairState.BROKEN:
            pair = replace(pair, remedy=REMEDY.format(f"n{peer}"), carries_work=True)
        if peer != number:
            pairs.append(pair)
    return api.NetworkNodeStatus(
        node_id=f"id-{number}",
        name=f"n{number}",
        subnet=f"10.83.{number}.0/24",
        implementation="wireguard-go",
        pairs=tuple(pairs),
    )


def network(count, state_of=lambda node, peer: PairState.CONNECTED, **changed):
    nodes = [member(number, count, state_of) for number in range(1, count + 1)]
    nodes = [replace(node, **changed.get(node.name, {})) for node in nodes]
    return api.NetworkStatusResponse(is_enabled=True, subnet="10.83.0.0/16", port=4651, nodes=tuple(nodes))


def closed(number):
    return lambda *ends: PairState.BROKEN if number in ends else PairState.CONNECTED


def rows(result):
    return [" ".join(line.split()) for line in result.out.splitlines()]


def script_enable(agent, *statuses, **fields):
    left = list(statuses)
    agent.on(api.NETWORK_ENABLE, api.NetworkEnableResponse(subnet="10.83.0.0/16", port=4700, **fields))
    agent.on(api.NETWORK_STATUS, lambda _: left.pop(0) if len(left) > 1 else left[0])


def test_enable_prints_the_firewalls_lines_and_waits_until_all_are_connected(agent, encamp):
    joining = network(3, n3={"subnet": "", "pairs": (), "problem": "it has not joined yet"})
    script_enable(agent, joining, network(3, lambda *_: PairState.CONNECTING), network(3))
    result = encamp("cluster", "network", "enable", "-port", "4700")
    assert (result.code, result.err) == (0, "")
    assert agent.called(api.NETWORK_ENABLE)[0].port == 4700
    assert len(agent.called(api.NETWORK_STATUS)) == 3
    for line in "ufw allow 4700/udp", "--permanent --add-port=4700/udp", "udp dport 4700", "--dport 4700":
        assert line in result.out
    assert rows(result)[-1] == "All 3 nodes that take part are connected."


def test_enable_does_not_call_a_broken_network_a_success(agent, encamp):
    script_enable(agent, network(3, closed(3)))
    result = encamp("cluster", "network", "enable")
    assert result.code == 2
    assert {"n1 and n3", "n2 and n3"} <= set(rows(result))
    assert "n1 and n2" not in result.out
    assert "does not connect all nodes" in result.err


def test_enable_stops_waiting(agent, encamp, monkeypatch):
    monkeypatch.setattr(cluster_network, "CONNECT_S", 0)
    script_enable(agent, network(2, lambda *_: PairState.CONNECTING))
    result = encamp("cluster", "network", "enable")
    assert result.code == 2
    assert rows(result)[-2:] == ["Pairs that are still connecting", "n1 and n2"]


@pytest.mark.parametrize(
    ("options", "is_left_out", "code"), [((), False, 2), (("-force",), False, 0), (("-force",), True, 0)]
)
def test_enable_names_a_node_that_takes_no_part(agent, encamp, options, is_left_out, code, monkeypatch):
    monkeypatch.setattr(cluster_network, "CONNECT_S", 0)
    obstacle = api.NodeObstacle(node_id="id-3", name="n3", reason="wg is missing")
    status = network(3, n3={"subnet": "", "pairs": (), "problem": "wg is missing"})
    script_enable(agent, status, left_out=(obstacle,) if is_left_out else (), was_enabled=not is_left_out)
    result = encamp("cluster", "network", "enable", *options)
    assert result.code == code
    assert rows(result).count("n3: wg is missing") == 1


def test_status_shows_each_pair_once_with_the_worse_figures(agent, encamp):
    agent.on(api.NETWORK_STATUS, network(3))
    result = encamp("cluster", "network")
    assert result.code == 0
    assert "n2 10.83.2.0/24 wireguard-go no 0 2 of 2" in rows(result)
    assert rows(result)[-3:] == [
        "n1 n2 connected 1.0 ms 1418 no",
        "n1 n3 connected 1.5 ms 1417 no",
        "n2 n3 connected 1.5 ms 1417 no",
    ]


def test_a_pair_is_broken_if_one_end_says_so(agent, encamp):
    agent.on(
        api.NETWORK_STATUS, network(2, lambda node, _: PairState.BROKEN if node == 2 else PairState.CONNECTED)
    )
    result = encamp("cluster", "network", "status")
    assert result.code == 2
    assert "n1 n2 broken - - yes" in rows(result)
    assert REMEDY.format("n1") in " ".join(rows(result))


def test_status_tells_of_nodes_that_are_down_or_cannot_be_asked(agent, encamp):
    down = {"is_down": True, "pairs": (), "problem": "it is down"}
    agent.on(api.NETWORK_STATUS, network(3, closed(3), n3=down))
    result = encamp("cluster", "network", "status")
    assert (result.code, rows(result)[-1]) == (0, "n3: it is down")
    assert "broken" not in result.out
    silent = {"pairs": (), "problem": "its agent does not respond"}
    agent.on(api.NETWORK_STATUS, network(3, n2=silent, n3=silent))
    result = encamp("cluster", "network", "status")
    assert (result.code, rows(result)[-1]) == (2, "n2, n3: its agent does not respond")
    assert {"n1 n2 connected 0.5 ms 1419 no", "n2 n3 unknown - - no"} <= set(rows(result))


def test_status_of_the_largest_network_is_a_summary(agent, encamp):
    agent.on(api.NETWORK_STATUS, network(250, closed(7)))
    result = encamp("cluster", "network", "status")
    assert result.code == 2
    assert "Pairs = 30,876 connected, 249 broken" in rows(result)
    assert "n7 with n1, n10, n100, n101, n102 and 244 more" in rows(result)
    assert len(rows(result)) < 275
    assert max(map(len, result.out.splitlines())) <= 80


def test_status_of_one_node_judges_only_its_pairs(agent, encamp):
    stub = api.NodeStub(id="id-1", name="n1", datacenter="dc1", node_class="", node_pool="default")
    agent.on(api.NODE_LIST, api.NodeListResponse(nodes=(stub,)))
    agent.on(
        api.NETWORK_STATUS, network(3, lambda *ends: PairState.CONNECTED if 1 in ends else PairState.BROKEN)
    )
    result = encamp("cluster", "network", "status", "id-1")
    assert (result.code, rows(result)[-1]) == (0, "n3 connected 1.5 ms 1417 no 10.0.0.3:4651")
    printed = json.loads(encamp("cluster", "network", "status", "-json", "id-1").out)
    assert [node["Name"] for node in printed["Nodes"]] == ["n1"]


def test_status_says_that_the_network_is_off(agent, encamp):
    agent.on(api.NETWORK_STATUS, api.NetworkStatusResponse())
    assert "is off; `encamp cluster network enable`" in encamp("cluster", "network", "status").out


@pytest.mark.parametrize("name", ["enable", "disable", "status"])
def test_older_servers_are_named(agent, encamp, name):
    def unknown(_):
        raise NotFound("unknown method", unknown_method=True)

    for operation in api.NETWORK_ENABLE, api.NETWORK_DISABLE, api.NETWORK_STATUS:
        agent.on(operation, unknown)
    agent.on(api.SERVER_MEMBERS, api.SERVER_MEMBERS.response(servers=(ServerHealth(id="a", name="old"),)))
    result = encamp("cluster", "network", name)
    assert result.code == 1
    assert "does not support this command yet" in result.err
