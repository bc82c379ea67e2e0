"""Where a server places a Compose project with `spread: true`, in virtual time, with nodes that the test plays."""

import asyncio
import uuid

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli.compose.provisions import needed
from daemon.cli.views.outlook import outlook
from daemon.compose.facts import ClusterFacts, OwnNode
from daemon.model.enums import ClientStatus, NodeStatus, Trigger
from daemon.model.errors import InvalidInput
from daemon.model.node import BEHIND_NAT, BROKEN_PEERS, PRIVATE_NETWORK_PROBLEM
from daemon.model.storage.volume import (
    USUAL_CAPABILITIES,
    DynamicVolume,
    Step,
)
from daemon.state.commands import NetworkDisable, NodeStatusUpdate
from tests.support.compose_projects import read
from tests.support.serverkit import make_job
from tests.support.spread_cluster import spread_cluster

DB = 'db: {image: db, restart: always, volumes: ["data:/data"]}'
BACKUP = ', backup: {target: offsite, cron: "@yearly"}'
STOPPING_BACKUP = ', backup: {target: offsite, cron: "@yearly", stop_tasks: true}'


def web(image="web", replicas=2, keys=""):
    deploy = f"{{replicas: {replicas}, update_config: {{order: start-first}}}}"
    return f"web: {{image: {image}, restart: always, deploy: {deploy}, {keys}}}"


@pytest.fixture
async def empty(tmp_path):
    async with spread_cluster(tmp_path) as cluster:
        yield cluster


@pytest.fixture
async def cluster(empty):
    for name in ("n1", "n2", "n3"):
        await empty.add(name)
    return empty


@pytest.mark.parametrize("names", [["n1", "n2"], ["n1", "n2", "n3"]])
async def test_replicas_stay_apart_through_start_first_releases_although_one_node_is_fuller(empty, names):
    await empty.add(names[0])
    await empty.kit.run_and_settle(make_job("ballast", count=20))
    for name in names[1:]:
        await empty.add(name)
    for image in ("one", "two", "three"):
        await empty.deploy(web(image, len(names)))
        assert empty.nodes("web") == names
        assert len({alloc.job_version for alloc in empty.kit.live("shop")}) == 1


async def test_the_next_release_uses_a_node_that_has_returned(cluster):
    await cluster.deploy(web("one", 3))
    await cluster.drain("n3")
    assert len(cluster.nodes("web")) == 3 and "n3" not in cluster.nodes("web")
    await cluster.drain("n3", mark_eligible=True)
    await cluster.deploy(web("two", 3))
    assert cluster.nodes("web") == ["n1", "n2", "n3"]


async def test_a_fixed_port_stays_on_its_node(cluster):
    await cluster.deploy(web("one", 1, 'ports: ["8080:80"]'))
    [home] = cluster.nodes("web")
    ballast = make_job("ballast", count=20)
    other = next(name for name in ("n1", "n2") if name != home)
    constraints = cluster.converted(DB, top=f"node: {other}")[0].constraints
    await cluster.kit.run_and_settle(replace(ballast, constraints=constraints))
    await cluster.deploy(web("two", 1, 'ports: ["8080:80"]'))
    assert cluster.nodes("web") == [home]


async def test_only_services_that_share_a_volume_stay_together(cluster):
    worker = 'worker: {image: w, restart: always, volumes: ["cache:/c", "media:/m"]}'
    answer = await cluster.deploy(DB, web(keys='volumes: ["media:/m"]'), worker)
    homes = cluster.volumes()
    assert homes["shop-media"] == homes["shop-cache"] != homes["shop-data"]
    assert cluster.nodes("web") == cluster.nodes("worker") * 2 == [homes["shop-media"]] * 2
    assert 'share the volume "shop-media"' in str(answer.warnings)


async def test_a_project_with_backups_spreads_and_gathers_again_around_its_data(cluster):
    await cluster.deploy(DB, web(), top="spread: false" + BACKUP, has_empty_volumes=True)
    home = cluster.volumes()["shop.web.anonymous"]
    await cluster.deploy(DB, web(), top="spread: true" + BACKUP)
    assert cluster.nodes("db") == [home] and len(set(cluster.nodes("web"))) == 2
    await cluster.deploy(DB, web("two"), top="spread: true" + BACKUP)
    await cluster.call(api.JOB_REVERT, job_id="shop", job_version=0)
    await cluster.settle()
    assert cluster.nodes("db") + cluster.nodes("web") == [home] * 3
    assert {alloc.job_version for alloc in cluster.kit.live("shop")} == {3}


async def test_a_revert_says_which_ports_it_publishes_again(cluster):
    await cluster.deploy(web(replicas=1, keys='ports: ["5432:5432"]'))
    await cluster.deploy(web(replicas=1))
    answer = await cluster.call(api.JOB_REVERT, job_id="shop", job_version=0)
    assert 'publishes the port 5432 of "web"' in str(answer.warnings)


async def test_only_an_image_with_a_volume_gets_one_for_backups_and_runs_there(cluster):
    await cluster.deploy(DB, web(), "cache: {image: keeping, restart: always}", top="spread: true" + BACKUP)
    homes = cluster.volumes()
    assert sorted(homes) == ["shop-data", "shop.cache.anonymous"]
    assert cluster.nodes("cache") == [homes["shop.cache.anonymous"]]


async def test_a_project_with_data_on_two_nodes_cannot_lose_spread(cluster):
    services = DB, web(keys='volumes: ["media:/m"]')
    await cluster.deploy(*services)
    with pytest.raises(InvalidInput, match=r"shop-data on n1; shop-media on n2.*volume move"):
        await cluster.deploy(*services, top="spread: false")


async def test_a_plan_shows_what_survives_before_anything_exists(cluster):
    services = DB, web(keys="depends_on: [db]"), "cache: {image: c, restart: always, depends_on: [web]}"
    answer = await cluster.plan(*services)
    assert not answer.failed_tg_allocs and not cluster.volumes()
    assert [
        (row.group, len(set(row.nodes)), row.on_loss, row.volumes, row.needs) for row in answer.outlook
    ] == [
        ("db", 1, "waits", ("shop-data",), ()),
        ("web", 2, "continues", (), ("db",)),
        ("cache", 1, "replaced", (), ("db",)),
    ]


async def test_a_plan_names_the_nodes_of_an_unchanged_project_and_the_volume_that_holds_replicas(cluster):
    services = DB, web(keys='volumes: ["media:/m"]'), "many: {image: c, restart: always, scale: 2}"
    await cluster.deploy(*services)
    rows = (await cluster.plan(*services)).outlook
    assert [list(row.nodes) for row in rows] == [cluster.nodes(name) for name in ("db", "web", "many")]
    assert [row.is_held_together for row in rows] == [False, True, False]
    assert "they share the volume shop-media" in str(outlook(rows))


async def test_nothing_is_submitted_planned_or_reverted_while_the_network_is_off(cluster):
    await cluster.deploy(web())
    await cluster.deploy(web(), top="spread: false")
    await cluster.kit.server.context.propose(NetworkDisable(time_ns=1))
    job, _ = cluster.converted(web())
    for operation, fields in (
        (api.JOB_REGISTER, {"job": job}),
        (api.JOB_PLAN, {"job": job, "only_diff": True}),
        (api.JOB_REVERT, {"job_id": "shop", "job_version": 0}),
    ):
        with pytest.raises(InvalidInput, match="encamp cluster network enable"):
            await cluster.call(operation, **fields)


async def test_a_network_that_a_colocated_project_has_too_is_warned_of(cluster):
    other, _ = cluster.converted(web(), top="spread: false")
    await cluster.kit.run(replace(other, id="proxy", name="proxy"))
    assert '"shop_default" does not connect this job to "proxy"' in str(
        (await cluster.deploy(web())).warnings
    )


@pytest.mark.parametrize(
    ("mounts", "top", "is_warned"),
    [
        ('"media:/m"', "spread: true" + STOPPING_BACKUP, True),
        ('"media:/m"', "spread: true" + BACKUP, False),
        ('"media:/m", "data:/d"', "spread: true" + STOPPING_BACKUP, False),
        ('"media:/m"', "spread: false" + STOPPING_BACKUP, False),
        ('"media:/m"', "spread: true", False),
    ],
)
async def test_volumes_that_are_backed_up_at_different_moments_are_named(cluster, mounts, top, is_warned):
    answer = await cluster.deploy(DB, web(replicas=1, keys=f"volumes: [{mounts}]"), top=top)
    assert ('"shop-data" and "shop-media" are backed up at different' in str(answer.warnings)) == is_warned
    again = await cluster.deploy(DB, web(replicas=1, keys=f"volumes: [{mounts}]"), top=top)
    assert "backed up" not in str(again.warnings)


async def test_a_node_outside_the_network_is_explained(empty):
    await empty.add("n1", {PRIVATE_NETWORK_PROBLEM: "wg is missing"}, modes=("host", "bridge"))
    await empty.deploy(web())
    why = str(await empty.kit.why("shop"))
    assert "wg is missing" in why and "encamp cluster network status" in why


@pytest.mark.parametrize(
    ("top", "pool", "node"),
    [("", "default", "n2"), (", node: n1", "default", "n1"), (", node_pool: home", "home", "n1")],
)
async def test_a_node_behind_nat_gets_only_a_project_that_names_it_or_its_pool(empty, top, pool, node):
    await empty.add("n1", {BEHIND_NAT: "true"}, node_pool=pool)
    await empty.add("n2")
    await empty.deploy(DB, web(), top="spread: true" + top)
    assert empty.nodes("db") + empty.nodes("web") == [node] * 3


async def test_a_node_behind_nat_keeps_the_service_whose_volume_it_has(empty):
    await empty.add("n1", {BEHIND_NAT: "true"})
    await empty.deploy(DB, top="spread: false")
    await empty.deploy(DB, web())
    assert [alloc.job_version for alloc in empty.kit.live("shop")] == [1]
    assert "behind NAT" in str(await empty.kit.why("shop"))


class TestBackupsBesideScheduledRuns:
    @pytest.fixture
    async def cluster(self, cluster):
        await cluster.deploy(
            DB, 'report: {image: r, x-encamp: {cron: "*/10 * * * *"}}', top="spread: true" + STOPPING_BACKUP
        )
        return cluster

    @staticmethod
    async def back_up(cluster):
        """Until the node has uploaded what it can while the database runs."""
        await cluster.call(api.VOLUME_BACKUP, id="shop-data")
        while cluster.state.volumes.all()[0].step in (Step.CHECK, Step.UPLOAD):
            await TestBackupsBesideScheduledRuns.end_step(cluster)
        if cluster.state.volumes.all()[0].step_to_perform:
            await TestBackupsBesideScheduledRuns.end_step(cluster)
        await asyncio.sleep(5)

    @staticmethod
    async def end_step(cluster, **fields):
        [volume] = cluster.state.volumes.all()
        step = {"operation_id": volume.operation.id, "volume_id": volume.id, "step": volume.step}
        await cluster.as_node(volume.node_id, api.NODE_REPORT_STEP, **step, has_ended=True, **fields)

    @pytest.mark.parametrize("hangs", [False, True])
    @pytest.mark.thorough
    async def test_a_pause_waits_for_a_run_but_not_for_ever(self, cluster, hangs):
        run_id = (await cluster.call(api.PERIODIC_FORCE, job_id="shop", group="report")).job_id
        await self.back_up(cluster)
        await asyncio.sleep(60)
        assert cluster.state.volumes.all()[0].step is Step.WAIT
        if not hangs:
            [alloc] = cluster.kit.live(run_id)
            await cluster.kit.report(cluster.kit.nodes[alloc.node_id], alloc, ClientStatus.COMPLETE)
        await asyncio.sleep(1800 if hangs else 5)
        assert cluster.state.volumes.all()[0].step is Step.PAUSED_BACKUP

    async def test_a_run_that_is_due_in_a_pause_starts_after_it(self, cluster):
        await self.back_up(cluster)
        await asyncio.sleep(601)
        assert not cluster.state.runs_of("default", "shop")
        await cluster.call(api.VOLUME_CANCEL, id="shop-data")
        await asyncio.sleep(5)
        assert len(cluster.state.runs_of("default", "shop")) == 1


async def break_pairs(cluster, *pairs):
    ids = {node.name: node.id for node in cluster.kit.nodes.values()}
    for name in {name for pair in pairs for name in pair}:
        peers = [ids[other] for pair in pairs if name in pair for other in pair if other != name]
        node = cluster.kit.nodes[ids[name]]
        attributes = node.attributes | {BROKEN_PEERS: ",".join(peers)}
        await cluster.call(api.NODE_REGISTER, node=replace(node, attributes=attributes))


CUT_OFF = [("n1", "n3"), ("n2", "n3")]


async def test_a_release_avoids_a_node_that_reaches_no_other(cluster):
    await break_pairs(cluster, *CUT_OFF)
    await cluster.deploy(web(replicas=3))
    assert set(cluster.nodes("web")) == {"n1", "n2"}
    await cluster.deploy(web("newer", replicas=4))
    assert set(cluster.nodes("web")) == {"n1", "n2"} and len(cluster.nodes("web")) == 4


async def test_a_drain_avoids_a_node_that_reaches_no_other(empty):
    for name in ("n1", "n2"):
        await empty.add(name)
    await empty.deploy(web())
    await empty.add("n3")
    await break_pairs(empty, *CUT_OFF)
    await empty.drain("n2")
    assert empty.nodes("web") == ["n1", "n1"]


async def test_new_replicas_go_where_they_reach_the_database(empty):
    await empty.add("n3")
    await empty.deploy(DB)
    for name in ("n1", "n2"):
        await empty.add(name)
    await break_pairs(empty, *CUT_OFF)
    await empty.deploy(DB, web())
    assert empty.nodes("web") == ["n3", "n3"]


async def test_a_node_with_a_broken_pair_is_used_if_the_others_have_no_room(cluster):
    await break_pairs(cluster, *CUT_OFF)
    await cluster.deploy("web: {image: web, restart: always, ports: ['80:80'], deploy: {replicas: 3}}")
    assert cluster.nodes("web") == ["n1", "n2", "n3"]


async def test_a_broken_pair_with_a_node_that_the_job_cannot_use_does_not_matter(cluster):
    await cluster.add("home", node_pool="home")
    await break_pairs(cluster, ("n3", "home"))
    await cluster.deploy(web(replicas=3))
    assert cluster.nodes("web") == ["n1", "n2", "n3"]


@pytest.mark.parametrize("attribute", [BEHIND_NAT, PRIVATE_NETWORK_PROBLEM])
async def test_the_data_of_a_project_on_one_node_goes_home_only_by_choice(empty, attribute):
    await empty.add("rented")
    await empty.add("home", {attribute: "true"})
    for name in ("one", "two", "three"):
        volume = DynamicVolume(id=str(uuid.uuid4()), name=name, node_id="", plugin_id="mkdir", revision=1)
        await empty.call(api.VOLUME_PUT, volume=replace(volume, capabilities=USUAL_CAPABILITIES), is_new=True)
    assert set(empty.volumes().values()) == {"rented"}


@pytest.mark.thorough
async def test_a_release_stays_while_the_node_of_one_service_is_down_and_reaches_it_later(cluster):
    def library(image):
        placement = "{placement: {constraints: [node.hostname == home]}}"
        return f"lib: {{image: {image}, restart: always, deploy: {placement}}}"

    def images():
        versions = (
            (alloc.task_group, cluster.state.job_version("default", "shop", alloc.job_version))
            for alloc in cluster.kit.live("shop")
        )
        return {job.group(name).tasks[0].config["image"] for name, job in versions}

    home = await cluster.add("home", {"unique.hostname": "home"})
    await cluster.deploy(web(), library("lib"))
    await cluster.settle(60)
    context = cluster.kit.server.context
    evaluation = context.evaluation(cluster.state.job("default", "shop"), Trigger.NODE_UPDATE)
    await context.propose(
        NodeStatusUpdate(time_ns=1, node_ids=(home.id,), status=NodeStatus.DOWN, evaluations=(evaluation,))
    )
    await cluster.settle(30)
    await cluster.deploy(web("web2"), library("lib2"))
    await asyncio.sleep(900)
    await cluster.settle()
    assert images() == {"web2"}
    await cluster.kit.beat(home)
    await cluster.settle()
    assert images() == {"web2", "lib2"}
    await cluster.settle(60)
    assert images() == {"web2", "lib2"} and cluster.state.job("default", "shop").version == 1


@pytest.mark.parametrize("index", [0, -1])
async def test_a_new_project_goes_to_the_node_on_which_it_is_run_and_its_plan_says_so(cluster, index):
    node = list(cluster.kit.nodes.values())[index]
    name = node.name
    deployed = ClusterFacts(find_own_node=lambda: OwnNode(node.id, name))
    text = "name: shop\nservices: {web: {image: web}}"
    job = read(cluster.folder, text, lambda *_: deployed).job
    assert (await cluster.call(api.JOB_PLAN, job=job)).node_name == name
    await cluster.kit.run(job)
    await cluster.settle()
    assert cluster.nodes("web") == [name]
    from_elsewhere = ClusterFacts(job=cluster.state.job("default", "shop"))
    again = read(cluster.folder, text, lambda *_: from_elsewhere).job
    assert (await cluster.call(api.JOB_PLAN, job=again, only_diff=True)).diff is None


async def test_the_plan_of_a_new_project_names_the_node_that_gets_its_volumes(cluster):
    services = DB, web(keys='volumes: ["media:/media"]')
    job, plan = cluster.converted(*services, top="spread: false")
    wish = {"job": job, "new_volumes": tuple(plan.volumes)}
    for node in cluster.kit.nodes.values():
        assert (await cluster.call(api.JOB_PLAN, new_volumes_node_id=node.id, **wish)).node_name == node.name
    planned = (await cluster.call(api.JOB_PLAN, **wish)).node_name
    await cluster.deploy(*services, top="spread: false")
    assert {*cluster.volumes().values(), *cluster.nodes("db")} == {planned}


async def test_a_new_project_goes_to_the_anonymous_volume_that_its_backups_read(empty):
    await empty.add("full")
    await empty.kit.run_and_settle(make_job("ballast", count=20))
    spare = await empty.add("spare")
    job, plan = empty.converted(web("keeping", replicas=1), top="spread: false" + BACKUP)
    [volume] = needed(job, plan)
    await empty.call(api.VOLUME_PUT, volume=replace(volume.spec, node_id=spare.id), is_new=True)
    await empty.settle()
    await empty.kit.run(job)
    await empty.settle()
    assert empty.nodes("web") == ["spare"]
