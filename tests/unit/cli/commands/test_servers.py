"""Commands about the servers themselves, against a scripted agent."""

import json
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.consensus.snapshot_file import FileWriter
from daemon.model.autopilot import AutopilotConfig
from daemon.model.base import NS_PER_S, encode
from daemon.model.errors import NotFound
from daemon.model.server import ServerHealth
from daemon.rpc.stream import Stream
from daemon.state.commands import JobRegister
from daemon.state.state import State
from tests.support.cli.scripted_agent import Encamp, ScriptedAgent
from tests.support.state_factory import job

IDS = ("0d3f1a90-3c1e-4f7e-9a51-6d2f5f0b1c11", "8a1f1a90-3c1e-4f7e-9a51-6d2f5f0b1c12")
SERVERS = tuple(
    ServerHealth(
        id=id_, name=f"server-{number}.example", datacenter="dc1", address=f"192.168.100.{number}:4647",
        raft_address=f"192.168.100.{number}:4650", version="0.1.0", status="alive" if number == 1 else "failed",
        leader=number == 1, voter=True, last_contact_ns=number * 123_456_789, last_term=3, last_index=123_456,
        healthy=number == 1, stable_since_ns=1,
    )
    for number, id_ in enumerate(IDS, 1)
)  # fmt: skip


@pytest.fixture
def servers(agent: ScriptedAgent) -> ScriptedAgent:
    agent.on(api.SERVER_MEMBERS, api.MembersResponse(region="global", servers=SERVERS))
    agent.on(api.SERVER_HEALTH, api.HealthResponse(healthy=False, failure_tolerance=0, servers=SERVERS))
    agent.on(api.AUTOPILOT_GET_CONFIG, api.AutopilotConfigResponse(config=AutopilotConfig(modify_index=7)))
    agent.on(api.AUTOPILOT_SET_CONFIG, lambda r: api.AutopilotConfigResponse(config=r.config))
    agent.on(api.RAFT_REMOVE_PEER, api.PeerResponse(server=SERVERS[1]))
    agent.on(api.RAFT_TRANSFER, api.PeerResponse(server=SERVERS[1]))
    return agent


@pytest.mark.parametrize(
    "command", ["server members", "operator raft list-peers", "operator autopilot health"]
)
def test_tables_fit_and_name_the_servers(servers: ScriptedAgent, encamp: Encamp, command: str) -> None:
    result = encamp(*command.split())
    assert result.code == (2 if "health" in command else 0)
    assert "server-1.example" in result.out and ("failed" in result.out or "unhealthy" in result.out)
    assert max(map(len, result.out.splitlines())) <= 80
    data = json.loads(encamp(*command.split(), "-json").out)
    found = data["Servers"] if isinstance(data, dict) else data
    assert [each["ID"] for each in found] == list(IDS) and found[0]["Leader"] is True
    assert IDS[0] in encamp(*command.split(), "-verbose").out


def test_a_stale_answer_is_asked_for(servers: ScriptedAgent, encamp: Encamp) -> None:
    encamp("operator", "raft", "list-peers", "-stale")
    assert servers.called(api.SERVER_MEMBERS)[0].allow_stale


def test_removing_and_handing_over(servers: ScriptedAgent, encamp: Encamp) -> None:
    assert "Removed server server-2.example" in encamp("operator", "raft", "remove-peer", "server-2").out
    assert encamp("operator", "raft", "remove-peer", "-peer-id", IDS[1]).code == 0
    assert [request.id for request in servers.called(api.RAFT_REMOVE_PEER)] == ["server-2", IDS[1]]
    assert "specify the server" in encamp("operator", "raft", "remove-peer").err
    assert "is now the leader" in encamp("operator", "raft", "transfer-leadership").out
    servers.on(api.RAFT_REMOVE_PEER, lambda _: (_ for _ in ()).throw(NotFound("no such server")))
    assert encamp("operator", "raft", "remove-peer", "x").code == 1


def test_settings_are_changed_one_by_one(servers: ScriptedAgent, encamp: Encamp) -> None:
    result = encamp(
        "operator", "autopilot", "set-config", "-min-quorum=5", "-last-contact-threshold=200ms",
        "-cleanup-dead-servers=false",
    )  # fmt: skip
    assert result.code == 0 and "200ms" in result.out
    (request,) = servers.called(api.AUTOPILOT_SET_CONFIG)
    expected = AutopilotConfig(
        min_quorum=5, last_contact_threshold_ns=NS_PER_S // 5, cleanup_dead_servers=False, modify_index=7
    )
    assert request.config == expected and request.cas and request.modify_index == 7
    assert "at least one setting" in encamp("operator", "autopilot", "set-config").err
    shown = json.loads(encamp("operator", "autopilot", "get-config", "-json").out)
    assert shown["ServerStabilizationTime"] == 10 * NS_PER_S
    assert "MinQuorum" in encamp("operator", "autopilot", "get-config").out
    assert replace(expected, min_quorum=0) != expected


def test_a_state_is_saved_inspected_and_restored(
    agent: ScriptedAgent, encamp: Encamp, tmp_path: Path
) -> None:
    state = State()
    state.apply(7, JobRegister(time_ns=10**18, job=job("web")))
    pieces = list(state.snapshot().pieces())
    came_in: list[bytes] = []

    async def send(request: Any, stream: Stream) -> None:
        for piece in pieces:
            await stream.send(piece)

    async def take(request: Any, stream: Stream) -> None:
        while (piece := await stream.recv()) is not None:
            came_in.append(piece)
        await stream.send(encode(api.SnapshotRestored(index=99)))

    agent.on_stream(api.SNAPSHOT_SAVE, send)
    agent.on_stream(api.SNAPSHOT_RESTORE, take)
    file = tmp_path / "backup.snap"
    result = encamp("operator", "snapshot", "save", str(file))
    assert result.code == 0 and "State at index 7 written to" in result.out
    assert file.stat().st_mode & 0o777 == 0o600
    assert list(tmp_path.iterdir()) == [file]
    facts = json.loads(encamp("operator", "snapshot", "inspect", "-json", str(file)).out)
    assert facts["Index"] == 7 and {"Name": "jobs", "Rows": 1}.items() <= facts["Tables"][0].items()
    assert "jobs" in encamp("operator", "snapshot", "inspect", str(file)).out
    assert "-yes" in encamp("operator", "snapshot", "restore", str(file)).err
    assert "at index 99" in encamp("operator", "snapshot", "restore", "-yes", str(file)).out
    assert came_in == pieces


def test_a_broken_save_leaves_no_file_and_a_broken_file_is_not_sent(
    agent: ScriptedAgent, encamp: Encamp, tmp_path: Path
) -> None:
    pieces = list(State().snapshot().pieces())

    async def send(request: Any, stream: Stream) -> None:
        await stream.send(pieces[0])

    agent.on_stream(api.SNAPSHOT_SAVE, send)
    file = tmp_path / "backup.snap"
    result = encamp("operator", "snapshot", "save", str(file))
    assert result.code == 1 and "before its end mark" in result.err and not list(tmp_path.iterdir())
    with FileWriter(file) as writer:
        for piece in pieces:
            writer.add(piece)
        writer.finish()
    whole = file.read_bytes()
    for broken in (whole[:-3], whole[:40] + b"x" + whole[41:], b"something else", b""):
        file.write_bytes(broken)
        for command in (("inspect",), ("restore", "-yes")):
            result = encamp("operator", "snapshot", *command, str(file))
            assert result.code == 1 and result.err.startswith("Error"), result
    assert not agent.called(api.SNAPSHOT_RESTORE)


def test_going_on_alone_says_what_is_lost_and_wants_to_be_told(agent: ScriptedAgent, encamp: Encamp) -> None:
    def answer(request: Any) -> api.RecoverResponse:
        return api.RecoverResponse(
            index=7, cluster_id="new" if request.confirmed else "old", time_ns=10**18, servers=SERVERS
        )

    agent.on(api.OPERATOR_RECOVER, answer)
    result = encamp("operator", "recover")
    assert result.code == 1 and "use -yes" in result.err
    assert "server-2.example" in result.out and "only the lost servers stored will be lost" in result.out
    assert [request.confirmed for request in agent.called(api.OPERATOR_RECOVER)] == [False]
    result = encamp("operator", "recover", "-yes")
    assert result.code == 0 and "leader and only member of cluster new" in result.out
    assert json.loads(encamp("operator", "recover", "-yes", "-json").out)["ClusterID"] == "new"
