"""Dynamic host volumes, from their files to their directories: a server and real node agents in one process."""

import json
import stat
import uuid
from pathlib import Path

import pytest
from msgspec.structs import replace

from daemon.agent.agent import LocalServer
from daemon.api import catalog as api
from daemon.jobspec.diagnostics import render
from daemon.jobspec.volume_file import read_volume
from daemon.model.enums import JobType, NodeStatus
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.model.job import VolumeMount, VolumeRequest
from daemon.model.storage.volume import SINGLE_WRITER, VolumeOutcome
from daemon.node.agent import NodeAgent
from daemon.node.disk import volume_disks
from daemon.node.volumes import manager, plugins
from daemon.rpc.dispatch import handles
from daemon.state.commands import NodeStatusUpdate, VolumesPut
from plugins.fingerprint.base import Fingerprinter, NodeResources, ProbeResult
from plugins.mock_driver.driver import MockDriver
from plugins.mounts import unmount_below
from tests.support.httpkit import HttpKit
from tests.support.nodekit import Server, node_config, until
from tests.support.serverkit import make_job

pytestmark = pytest.mark.real_time

SINGLE = f'capability {{ access_mode = "{SINGLE_WRITER}" }}'
#: does what the file `mood` beside it says, and then its work.
PLUGIN = """#!/bin/sh
test "$1" = fingerprint && exec echo '{"version": "0.3"}'
. "$DHV_PLUGIN_DIR/mood"
env > "$DHV_PLUGIN_DIR/$1.env"
test "$1" = delete && exec rm -r "$DHV_CREATED_PATH"
mkdir -p "$DHV_VOLUMES_DIR/$DHV_VOLUME_NAME"
echo "{\\"path\\": \\"$DHV_VOLUMES_DIR/$DHV_VOLUME_NAME\\", \\"bytes\\": $DHV_CAPACITY_MIN_BYTES}"
"""


class Roomy(Fingerprinter):
    name = "roomy"

    def probe(self, context):
        return ProbeResult(resources=NodeResources(cpu_mhz=4000, cpu_cores=2, memory_mb=4000, disk_mb=4000))


def read(text, register=False):
    return read_volume(text.encode(), "v.hcl", new_id=str(uuid.uuid4()), register=register)


class Site:
    def __init__(self, kit, directory):
        self.kit, self.directory, self.state = kit, directory, kit.server.context.state
        self.agents = []
        self.mood = directory / "plugins/mood"
        self.mood.parent.mkdir()
        self.mood.touch()
        self.mood.with_name("own").write_text(PLUGIN)
        self.mood.with_name("own").chmod(0o755)

    async def node(self, name, server=None):
        config = node_config(
            self.directory / name,
            meta={"name": name},
            host_volume_plugin_dir=self.mood.parent,
            host_volume_roots=(str(self.directory / "srv"),),
        )
        port = server or LocalServer(self.kit.dispatcher)
        agent = NodeAgent(config, port, drivers={"mock_driver": MockDriver}, fingerprinters=[Roomy])
        self.agents.append(agent)
        await agent.start()
        await until(lambda: server or agent.ready.is_set())
        return agent

    async def put(self, text="", *, name="data", of=None, register=False):
        """The record, when the node has reported. `of`: the volume that is changed."""
        volume, found = read(f'name = "{name}"\n{text}' + (f'\nid = "{of.id}"' if of else ""), register)
        assert volume is not None, render(found)
        await self.kit.call(
            api.VOLUME_PUT, api.VolumePutRequest(volume=volume, is_new=of is None, is_another=True)
        )
        return await self.record(volume, lambda row: row.state != "pending")

    async def register(self, path, name="data"):
        return await self.put(
            f'node_id = "{self.agents[0].node_id[:8]}"\nhost_path = "{path}"', name=name, register=True
        )

    async def record(self, volume, condition):
        return await until(lambda: next(filter(condition, self.state.volumes.find(volume.id)), None))

    async def delete(self, volume, force=False):
        await self.kit.call(api.VOLUME_DELETE, api.VolumeDeleteRequest(id=volume.id, force=force))
        await until(lambda: not self.state.volumes.find(volume.id))

    async def run(self, job_id="web", count=1, type=JobType.SERVICE, env=None, **asked):
        """Why not all of it was placed."""
        group = {"volumes": {"v": VolumeRequest(name="v", source="data", **asked)}}
        task = {"volume_mounts": (VolumeMount(volume="v", destination="/data"),), "env": env or {}}
        ended = await self.kit.run_and_settle(
            make_job(job_id, count=count, type=type, group=group, task=task)
        )
        return [why for each in ended.failed_tg_allocs.values() for why in each.constraint_filtered]

    async def running(self, job_id="web"):
        return await until(
            lambda: [each for each in self.kit.live(job_id) if each.client_status == "running"]
        )

    async def lose(self, agent):
        await agent.stop(kill_tasks=False)
        await self.kit.server.propose(
            NodeStatusUpdate(time_ns=self.state.time_ns, node_ids=(agent.node_id,), status=NodeStatus.DOWN)
        )


@pytest.fixture
async def site(kit, tmp_path):
    site = Site(kit, tmp_path)
    await site.node("one")
    yield site
    for agent in site.agents:
        await agent.stop(kill_tasks=True)
    unmount_below(tmp_path)


@pytest.mark.parametrize("type", [JobType.SERVICE, JobType.SYSTEM])
async def test_without_a_plugin_id_mkdir_makes_the_volume_and_a_job_that_waited_gets_it(site, type):
    await site.run(type=type)
    volume = await site.put()
    assert (volume.plugin_id, volume.host_path) == (
        "mkdir",
        str(site.directory / "one/host_volumes" / volume.id),
    )
    assert stat.S_IMODE(Path(volume.host_path).stat().st_mode) == 0o700
    [alloc] = await site.running()
    assert (site.directory / "one/alloc" / alloc.id / "t/data").samefile(volume.host_path)


async def test_a_new_volume_is_pending_until_its_own_node_has_made_it(site):
    await site.agents[0].stop(kill_tasks=True)
    volume, _ = read('name = "data"')
    for _ in range(2):
        await site.kit.call(api.VOLUME_PUT, api.VolumePutRequest(volume=volume, is_new=True))
    other = await site.kit.node()
    lie = VolumeOutcome(revision=1, host_path="/")
    await site.kit.call(
        api.NODE_REPORT_VOLUME,
        api.VolumeReportRequest(node_id=other.id, secret_id=other.secret_id, id=volume.id, outcome=lie),
    )
    assert [each.state for each in site.state.volumes.all()] == ["pending"]
    await site.node("one")
    await site.record(volume, lambda row: row.state == "ready")


async def test_a_name_is_refused_on_the_node_that_has_it_and_a_second_node_takes_it(site):
    first = await site.put()
    await site.kit.node()
    with pytest.raises(Conflict, match=r"(?=.*has a volume of that name)(?=.*no plugin)"):
        await site.put()
    second = await site.node("two")
    assert (await site.put()).node_id == second.node_id != first.node_id
    with pytest.raises(InvalidInput, match="matches 2 volumes"):
        await site.kit.call(api.VOLUME_DELETE, api.VolumeDeleteRequest(id="data"))
    with pytest.raises(NotFound):
        await site.kit.call(api.VOLUME_DELETE, api.VolumeDeleteRequest(id=first.id[:2]))


async def test_pool_plugin_and_constraints_choose_the_node(site):
    second = await site.node("two")
    constraint = 'constraint {\n attribute = "${%s}"\n value = "%s"\n}'
    for name, rule in {"a": ("meta.name", "two"), "b": ("node.unique.id", second.node_id)}.items():
        assert (await site.put(constraint % rule, name=name)).node_id == second.node_id
    assert (await site.put(name="c")).node_id != second.node_id
    for text, why in (
        ('plugin_id = "x"', "no plugin"),
        ('node_pool = "x"', "not in"),
        (constraint % ("attr.x", "x"), "meet"),
    ):
        with pytest.raises(Conflict, match=rf"{why}.*\(2 of 2 nodes\)"):
            await site.put(text)


async def test_an_id_updates_the_volume_but_not_its_node_or_pool_and_not_while_it_is_used(site):
    volume, second = await site.put(), await site.node("two")
    assert (await site.put('parameters { mode = "0750" }', of=volume)).host_path == volume.host_path
    assert stat.S_IMODE(Path(volume.host_path).stat().st_mode) == 0o750
    with pytest.raises(Conflict, match="changed meanwhile"):
        await site.kit.server.propose(VolumesPut(time_ns=site.state.time_ns, volumes=(volume,)))
    for text in (f'node_id = "{second.node_id}"', 'node_pool = "other"', 'plugin_id = "own"'):
        with pytest.raises(InvalidInput, match="cannot change"):
            await site.put(text, of=volume)
    await site.run()
    with pytest.raises(Conflict, match="stop job web first"):
        await site.put(of=volume)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ('parameters { colour = "red" }', 'no parameter "colour"'),
        ('parameters { mode = "0999" }', "mode must be octal"),
        ('parameters { uid = "me" }', "uid must be a number"),
        ('capacity_min = "much"', "not a size"),
        ('capacity_min = "99999999PB"', "out of range"),
        ('capacity_min = "1GiB"\ncapacity_max = "1GB"', "less than capacity_min"),
        ('capability { access_mode = "all" }', "access_mode"),
        ('type = "other"', 'must be "host" or "csi"'),
        ('id = "../x"', "not a full volume id"),
        ('host_path = "/srv"', "volume register"),
        ("constraint { distinct_hosts = true }", "applies only to allocations"),
    ],
)
def test_an_unknown_parameter_a_bad_mode_and_other_mistakes_are_refused_with_their_line(text, why):
    volume, found = read(f'name = "data"\n{text}')
    assert volume is None and why in render(found) and text.splitlines()[-1] in render(found)


async def test_the_server_checks_a_volume_itself(kit):
    with pytest.raises(InvalidInput, match="not a full volume id"):
        await kit.call(
            api.VOLUME_PUT, api.VolumePutRequest(volume=replace(read('name = "a"')[0], id=".."), is_new=True)
        )


async def test_register_needs_a_node_and_a_directory_that_exists_where_the_agent_allows_it(site):
    assert "node_id is missing" in render(read('name = "a"\nhost_path = "/srv/a"', register=True)[1])
    (site.directory / "srv/real/inner").mkdir(parents=True)
    (site.directory / "srv/link").symlink_to(site.directory)
    for path, why in (
        ("srv/none", "has no directory"),
        ("plugins", "host_volume_roots"),
        ("srv/link", "symbolic link"),
    ):
        refused = await site.register(site.directory / path)
        assert refused.state == "unavailable" and why in refused.state_description
        await site.delete(refused)
    volume = await site.register(site.directory / "srv/real")
    with pytest.raises(Conflict, match="inside another"):
        await site.register(site.directory / "srv/real/inner", "inner")
    await site.delete(volume)
    assert volume.state == "ready" and (site.directory / "srv/real/inner").exists()


async def test_a_volume_for_a_single_writer_does_not_fit_a_job_that_names_no_mode(site):
    await site.put(SINGLE)
    assert await site.run() == ['host volume "data" is not for single-node-writer, file-system']


async def test_a_single_writer_keeps_out_a_second_group_and_a_second_allocation_but_not_its_update(site):
    await site.put(SINGLE)
    assert await site.run(count=2, access_mode=SINGLE_WRITER) == ['single_writer: host volume "data"']
    assert "is the single writer" in str(await site.kit.why("web"))
    assert await site.run("other", access_mode=SINGLE_WRITER) == ['host volume "data" has another writer']
    [first] = await site.running()
    assert await site.run(access_mode=SINGLE_WRITER, env={"A": "b"}) == []
    [second] = await site.running()
    assert second.id != first.id and not site.kit.live("other")


async def test_a_volume_in_use_is_not_deleted_and_a_purge_frees_it_with_its_claim(site, monkeypatch):
    monkeypatch.setattr(manager, "RETRY_S", 0.05)
    volume = await site.put()
    await site.run(sticky=True)
    await site.running()
    (Path(volume.host_path) / "link").symlink_to(site.mood.parent)
    for force in (False, True):
        with pytest.raises(Conflict, match="is in use"):
            await site.delete(volume, force)
    shown = await site.kit.call(api.VOLUME_GET, api.IdQuery(id="data"))
    assert [each.job_id for each in (*shown.allocations, *shown.claims)] == ["web", "web"]
    await site.kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web", purge=True))
    await until(lambda: not site.state.volumes.claims_on(volume) and not site.state.volumes.in_use(volume))
    await site.delete(volume)
    assert all(runner.done.is_set() for runner in site.agents[0].runners.values())
    assert not Path(volume.host_path).exists() and site.mood.exists()


async def test_a_volume_of_a_lost_node_is_deleted_only_with_force_which_frees_its_sticky_group(site):
    volume = await site.put()
    await site.run(sticky=True)
    second = await site.node("two")
    await site.put()
    await site.lose(site.agents[0])
    assert 'its data is in the volume "data" on node "test-node"' in await site.run(
        sticky=True, env={"A": "b"}
    )
    assert (await site.kit.call(api.VOLUME_GET, api.IdQuery(id=volume.id))).volume.state == "unavailable"
    with pytest.raises(Conflict, match="-force"):
        await site.delete(volume)
    await site.delete(volume, force=True)
    assert [each.node_id for each in await site.running()] == [second.node_id]
    back = await site.node("one")
    await until(lambda: not back._volumes._volumes)
    assert Path(volume.host_path).exists()


async def test_a_restart_leaves_the_mode_that_tasks_set_and_does_not_hide_lost_data(site):
    kept, lost = await site.put('parameters { mode = "0777" }'), await site.put(name="lost")
    await site.agents[0].stop(kill_tasks=True)
    Path(kept.host_path).chmod(0o700)
    Path(lost.host_path).rmdir()
    await site.node("one")
    await site.record(lost, lambda row: "is gone" in row.state_description)
    await site.run()
    await site.running()
    assert stat.S_IMODE(Path(kept.host_path).stat().st_mode) == 0o700


async def test_a_plugin_gets_only_its_variables_and_runs_again_at_a_start_without_servers(site):
    volume = await site.put('plugin_id = "own"\ncapacity_min = "1.5 MiB"\nparameters { fs = "$(x)" }')
    told = site.mood.with_name("create.env")
    env = dict(line.split("=", 1) for line in told.read_text().splitlines())
    assert volume.capacity_bytes == 3 << 19 and json.loads(env["DHV_PARAMETERS"]) == {"fs": "$(x)"}
    assert "HOME" not in env and env["DHV_OPERATION"] == "create"
    await site.agents[0].stop(kill_tasks=True)
    told.unlink()
    nobody = Server()
    nobody.away = True
    await site.node("one", nobody)
    await until(told.exists)


@pytest.mark.parametrize(
    ("mood", "why"),
    [
        ("""echo '{"error": "pool is full"}'; exit 1""", "pool is full"),
        ("echo broken >&2; exit 3", "exit code 3: broken"),
        ("head -c 1000000 /dev/zero; exit", "cannot be read"),
        ("""echo '{"path": "/no/where"}'; exit""", "does not exist"),
        ("sleep 100", "did not finish"),
    ],
)
async def test_what_a_plugin_fails_to_do_is_told_and_tried_again(site, monkeypatch, mood, why):
    monkeypatch.setattr(manager, "RETRY_S", 0.05)
    monkeypatch.setattr(plugins, "WORK_S", 1 if "sleep" in mood else 30)
    site.mood.write_text(mood)
    volume = await site.put('plugin_id = "own"')
    assert volume.state == "unavailable" and why in volume.state_description
    site.mood.write_text("")
    volume = await site.record(volume, lambda row: row.state == "ready")
    site.mood.write_text("exit 9")
    await site.kit.call(api.VOLUME_DELETE, api.VolumeDeleteRequest(id=volume.id))
    await site.record(volume, lambda row: row.state == "deleting" and "code 9" in row.state_description)
    site.mood.write_text("")
    await until(lambda: not site.state.volumes.all())
    assert not Path(volume.host_path).exists()


async def test_a_node_gets_the_disk_of_no_allocation_but_the_one_that_migrates_to_it(kit):
    own = await kit.node()
    await kit.run_and_settle(make_job())
    for node, why in ((await kit.node("n2"), "does not run"), (own, "does not ask")):
        request = api.FetchDiskRequest(
            node_id=node.id, secret_id=node.secret_id, alloc_id=kit.live("web")[0].id
        )
        with pytest.raises(PermissionDenied, match=why):
            await kit.call(api.NODE_FETCH_DISK, request)


async def test_over_http_an_answer_waits_for_the_node_and_a_failed_volume_leaves_no_record(site):
    http = HttpKit(site.kit)
    site.mood.write_text("echo full >&2; exit 1")
    failed = await http.refusal(
        "PUT", "/v1/volume/host/create", {"Volume": {"Name": "data", "PluginID": "own"}}
    )
    assert failed[0] == 500 and "full" in failed[1]
    made = (await http.put("/v1/volume/host/create", {"Volume": {"Name": "data", "ID": None}}))["Volume"]
    assert made["State"] == "ready" and Path(made["HostPath"]).is_dir()
    again = await http.put("/v1/volume/host/create", {"Volume": made | {"Parameters": {"mode": "0750"}}})
    assert (again["Volume"]["ID"], again["Warnings"]) == (made["ID"], "")
    assert await http.get("/v1/volumes?type=host") == [again["Volume"]] and not await http.get(
        "/v1/volumes?type=csi"
    )
    await http.delete(f"/v1/volume/host/{made['ID']}")
    assert not Path(made["HostPath"]).exists()
    assert await http.refusal("GET", f"/v1/volume/host/{made['ID']}") == (404, "volume not found")


async def test_over_http_a_deleted_claim_frees_its_group_and_the_node_answers_about_itself(site):
    http = HttpKit(site.kit)
    await site.put()
    await site.run(sticky=True)
    second = await site.node("two")
    await site.put()
    await site.lose(site.agents[0])
    assert await site.run(sticky=True, env={"A": "b"})
    assert await http.get("/v1/volumes/claims?job_id=other") == []
    [claim] = await http.get("/v1/volumes/claims?volume_name=data")
    assert (await http.refusal("DELETE", f"/v1/volumes/claim/{claim['ID']}?namespace=other"))[0] == 404
    await http.delete(f"/v1/volumes/claim/{claim['ID']}")
    assert [each.node_id for each in await site.running()] == [second.node_id]

    class Agent:
        """The survey of the alerts may ask at any time."""

        @handles(api.NODE_DIAGNOSE)
        async def diagnose(self, request, call):
            raise Unavailable("this node has no agent around it")

    site.kit.server.to_node.use_local(second.node_id, second.endpoints, Agent())
    stats = await http.get(f"/v1/client/stats?node_id={second.node_id}")
    assert stats["AllocDirStats"]["Available"] > 0 and all(
        0 <= each["Idle"] <= 100.01 for each in stats["CPU"]
    )
    changed = await http.put("/v1/client/metadata", {"NodeID": second.node_id, "Meta": {"name": None}})
    assert changed == {"Meta": {}, "Dynamic": {"name": None}, "Static": {"name": "two"}}
    await site.kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    await until(lambda: second._collector._ended())
    await http.get(f"/v1/client/gc?node_id={second.node_id}")
    assert not second.runners


@pytest.fixture
def frequent_disk_checks(monkeypatch):
    monkeypatch.setattr(volume_disks, "_FIRST_S", 0)
    monkeypatch.setattr(volume_disks, "_CHECK_S", 0.2)


async def register_and_lose(site):
    """A volume whose directory has vanished, once its node has noticed that."""
    path = site.directory / "srv/lost"
    path.mkdir(parents=True)
    volume = await site.register(path, name="lost")
    path.rmdir()
    await until(lambda: any(str(path) in name for name in site.state.node(volume.node_id).attributes))
    return volume


async def shown(site, volume):
    answer = await site.kit.call(api.VOLUME_GET, api.VOLUME_GET.request(id=volume.id))
    return answer.volume.state, answer.volume.state_description


@pytest.mark.parametrize("state", ["deleting", "pending"])
async def test_a_disk_problem_is_not_shown_as_the_result_of_a_change(frequent_disk_checks, site, state):
    volume = await register_and_lose(site)
    assert (await shown(site, volume))[0] == "unavailable"
    await site.agents.pop().stop(kill_tasks=True)
    if state == "deleting":
        await site.kit.call(api.VOLUME_DELETE, api.VolumeDeleteRequest(id=volume.id))
    else:
        await site.kit.call(api.VOLUME_PUT, api.VolumePutRequest(volume=replace(volume, capacity_bytes=1024)))
    assert await shown(site, volume) == (state, "")


async def test_a_registration_succeeds_as_soon_as_its_directory_exists(frequent_disk_checks, site):
    path = site.directory / "srv/late"
    refused = await site.register(path)
    # by then, the node has also looked for the other directory
    await register_and_lose(site)
    path.mkdir()
    text = f'node_id = "{refused.node_id}"\nhost_path = "{path}"'
    assert await shown(site, await site.put(text, of=refused, register=True)) == ("ready", "")
