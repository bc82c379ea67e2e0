"""The routes of operators: settings, servers, root keys and backups."""

import base64
import gzip
import hashlib
import io
import tarfile

import pytest

from daemon.agent.metrics.exporter import text_of
from daemon.agent.metrics.gather import figure
from daemon.agent.metrics.names import METRICS
from daemon.agent.metrics.nomad_names import NOMAD_NAMES, under_nomad_names
from daemon.api.access import Role
from daemon.nomad_json.operator import UNWRITTEN_INDEX
from tests.support.clusterkit import Network, until
from tests.support.httpkit import HttpKit

SCHEDULER, AUTOPILOT = "/v1/operator/scheduler/configuration", "/v1/operator/autopilot/configuration"


@pytest.fixture
def http(kit):
    return HttpKit(kit)


async def test_settings_are_replaced_as_a_whole_except_for_those_that_nomad_lacks(http):
    first = await http.put(
        f"{SCHEDULER}?cas={UNWRITTEN_INDEX}", {"Quarantine": {"Mode": "on"}, "PauseEvalBroker": True}
    )
    assert first["Updated"] and first["Index"] > UNWRITTEN_INDEX
    assert not (await http.put(f"{SCHEDULER}?cas={UNWRITTEN_INDEX}", {}))["Updated"]
    await http.put(SCHEDULER, {"preemptionconfig": {"SysBatchSchedulerEnabled": True}})
    found = (await http.get(SCHEDULER))["SchedulerConfig"]
    assert (found["Quarantine"]["Mode"], found["PauseEvalBroker"]) == ("on", False)
    assert [key for key, is_on in found["PreemptionConfig"].items() if is_on] == ["SysBatchSchedulerEnabled"]
    assert await http.put(AUTOPILOT, {"ReplacedServerThreshold": "7m"}) is True
    assert await http.put(AUTOPILOT, {"LastContactThreshold": "1.5s"}) is True
    found = await http.get(AUTOPILOT)
    assert (found["ReplacedServerThreshold"], found["LastContactThreshold"]) == ("7m0s", "1.5s")


async def test_a_follower_shows_the_servers_and_moves_the_leadership():
    network = Network()
    try:
        hosts = await network.three()
        leader = await network.leader()
        follower = next(host for host in hosts if host is not leader)
        await until("the records", lambda: len(follower.log.state.servers()) == 3)
        http = HttpKit(follower)
        peers = (await http.get("/v1/operator/raft/configuration"))["Servers"]
        assert await http.get("/v1/status/peers") == sorted(each["Address"] for each in peers)
        assert len((await http.get("/.well-known/jwks.json"))["keys"]) == 1
        moved = await http.put(f"/v1/operator/raft/transfer-leadership?id={follower.log.server_id}")
        assert (moved["From"]["ID"], moved["Noop"]) == (leader.log.server_id, False)
        await until("the new leader", lambda: follower.leads)
        unknown = (500, 'id "nope" was not found in the Raft configuration')
        assert await http.refusal("DELETE", "/v1/operator/raft/peer?id=nope") == unknown
    finally:
        await network.close()


async def test_a_rotation_answers_with_the_key_that_is_active_now(http):
    key = (await http.put("/v1/operator/keyring/rotate"))["Key"]
    states = {each["KeyID"]: each["State"] for each in await http.get("/v1/operator/keyring/keys")}
    assert states.pop(key["KeyID"]) == "active" and list(states.values()) == ["inactive"]


@pytest.mark.real_time
async def test_a_backup_has_the_checksums_that_clients_verify_and_only_an_intact_one_is_restored(http):
    await http.put("/v1/namespace/kept", {})
    saved = await http.send("GET", "/v1/operator/snapshot")
    assert (
        saved.headers["Digest"] == "sha-256=" + base64.b64encode(hashlib.sha256(saved.body).digest()).decode()
    )
    with tarfile.open(fileobj=io.BytesIO(saved.body)) as archive:
        files = {each.name: archive.extractfile(each).read() for each in archive}
    sums = files.pop("SHA256SUMS").decode().splitlines()
    assert sums == [f"{hashlib.sha256(data).hexdigest()}  {name}" for name, data in files.items()]
    state = files["state.bin"]
    await http.delete("/v1/namespace/kept")
    foreign = gzip.compress(gzip.decompress(saved.body).replace(b"encamp-snap", b"others-snap"))
    for bad in (
        b"",
        saved.body[: len(saved.body) // 2],
        gzip.compress(b"x" * 999),
        foreign,
        state[:-1] + b"\0\0",
    ):
        assert (await http.refusal("PUT", "/v1/operator/snapshot", bad))[0] == 400
    assert len(await http.get("/v1/namespaces")) == 1
    for good in (saved.body, state):
        await http.put("/v1/operator/snapshot", good)
        await http.delete("/v1/namespace/kept")


async def test_backups_need_their_rights(guarded):
    http = HttpKit(guarded, Role.HTTP)
    for method in ("GET", "PUT"):
        assert await http.refusal(method, "/v1/operator/snapshot", b"x" * 10) == (403, "Permission denied")


def test_nomads_names_of_metrics_have_its_labels_and_sums():
    assert {name for name, _ in NOMAD_NAMES} <= METRICS.keys()
    ours = [figure("encamp_node_allocations", 2, status) for status in ("failed", "complete", "lost")]
    ours.append(figure("encamp_task_restarts_total", 3, "n", "j", "g", "t", "a"))
    assert [line for line in text_of(under_nomad_names(ours)).splitlines() if not line.startswith("#")] == [
        "nomad_client_allocations_terminal 4.0",
        'nomad_client_allocs_restart{alloc_id="a",job="j",namespace="n",task="t",task_group="g"} 3.0',
    ]
