"""Pins through a whole server: what submissions keep, what replaces a task, and where a rollback goes."""

import hashlib

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import COMPOSE_META
from daemon.model.node import DriverInfo
from daemon.model.policies import Constraint, UpdateStrategy
from daemon.model.releases.pins import ImagePin
from plugins.images import KeptImage
from tests.support.serverkit import make_job

PROJECT = {COMPOSE_META: "2"}


def content(text):
    return hashlib.sha256(text.encode()).hexdigest()


def pin(text, image="app:latest", **more):
    return ImagePin(image=image, contents={"amd64": content(text)}, digest=f"sha256:{content(text)}", **more)


def app(image_pin=None, *, image="app:latest", meta=PROJECT, count=1, **task):
    task |= {"driver": "docker", "config": {"image": image}, "image_pin": image_pin}
    return make_job(count=count, meta=meta, task=task, group={"update": UpdateStrategy(max_parallel=0)})


async def add_node(kit, name="n1", arch="amd64"):
    attributes = {"kernel.name": "linux", "cpu.arch": arch}
    return await kit.node(
        name, attributes=attributes, drivers={"docker": DriverInfo(detected=True, healthy=True)}
    )


async def stored(kit):
    return (await kit.call(api.JOB_GET, api.IdQuery(id="web"))).job


async def release(kit, job):
    """Returns whether it has replaced the allocation."""
    before = {alloc.id for alloc in kit.live("web")}
    answer = await kit.run(job)
    if answer.eval_id:
        await kit.settled(answer.eval_id)
    await kit.end_stopped()
    await kit.call(
        api.JOB_STABLE, api.JobStableRequest(job_id="web", job_version=answer.version, stable=True)
    )
    return before != {alloc.id for alloc in kit.live("web")}


async def scale(kit, count):
    await kit.call(api.JOB_SCALE, api.JobScaleRequest(job_id="web", count=count))
    version = (await stored(kit)).version
    await kit.call(api.JOB_STABLE, api.JobStableRequest(job_id="web", job_version=version, stable=True))


@pytest.mark.parametrize(
    ("first", "second", "is_replaced"),
    [
        (None, pin("a", was_running=True), False),
        (None, pin("a"), True),
        (pin("a"), pin("b"), True),
        (pin("a"), replace(pin("a"), digest=f"sha256:{content('another index')}"), False),
        (pin("a"), replace(pin("a"), contents={"arm64": content("on arm")}), False),
    ],
)
async def test_only_other_content_replaces_a_task(kit, first, second, is_replaced):
    await add_node(kit)
    await release(kit, app(first))
    plan = await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=app(second), diff=True))
    assert (plan.diff.type == "Edited") == is_replaced
    assert await release(kit, app(second)) == is_replaced


@pytest.mark.parametrize(
    ("meta", "change", "is_kept"),
    [
        (PROJECT, {}, True),
        (PROJECT, {"env": {"A": "1"}}, True),
        (PROJECT, {"image": "app:2"}, False),
        (PROJECT, {"image": "app:2", "image_pin": pin("a")}, False),
        ({}, {}, True),
        ({}, {"count": 2}, True),
        ({}, {"env": {"A": "1"}}, False),
    ],
)
async def test_a_submission_without_pins_keeps_those_that_still_apply(kit, meta, change, is_kept):
    await add_node(kit)
    await release(kit, app(pin("a"), meta=meta))
    plan = await kit.call(api.JOB_PLAN, api.JobPlanRequest(job=app(meta=meta), only_diff=True))
    assert plan.diff is None
    await release(kit, app(meta=meta, **change))
    assert (await stored(kit)).tasks[0].image_pin == (pin("a") if is_kept else None)


@pytest.mark.parametrize("damage", [{"contents": {}}, {"contents": {"amd64": "x"}}, {"digest": "../x"}])
async def test_a_damaged_pin_is_refused(kit, damage):
    with pytest.raises(InvalidInput, match="ImagePin is damaged"):
        await kit.run(app(replace(pin("a"), **damage)))


async def test_a_revert_to_before_the_first_pin_gets_what_ran_then(kit):
    await add_node(kit)
    for job in (app(), app(pin("a", was_running=True)), app(pin("b"))):
        await release(kit, job)
    answer = await kit.call(api.JOB_REVERT, api.JobRevertRequest(job_id="web", job_version=0))
    assert not answer.warnings and (await stored(kit)).tasks[0].image_pin.digest == pin("a").digest


async def test_a_revert_that_cannot_know_its_image_says_so_and_replaces_the_task(kit):
    await add_node(kit)
    for job in (app(), app(pin("b"))):
        await release(kit, job)
    (before,) = kit.live("web")
    answer = await kit.call(api.JOB_REVERT, api.JobRevertRequest(job_id="web", job_version=0))
    await kit.settled(answer.eval_id)
    assert "has not recorded which image app:latest was" in answer.warnings[0]
    assert before.id not in {alloc.id for alloc in kit.live("web")}


async def test_a_rollback_skips_any_number_of_changed_counts_and_keeps_the_last(kit):
    await add_node(kit)
    await release(kit, app(pin("a")))
    with pytest.raises(Conflict, match="no earlier stable version"):
        await kit.call(api.JOB_ROLLBACK_PLAN, api.IdQuery(id="web"))
    for text in "bcd":
        await release(kit, app(pin(text)))
    await kit.run(app(pin("never stable")))
    await release(kit, app(pin("d")))
    for count in range(2, 12):
        await scale(kit, count)
    versions = (await kit.call(api.JOB_VERSIONS, api.IdQuery(id="web"))).versions
    assert {pin(text).digest for text in "bcd"} <= {job.tasks[0].image_pin.digest for job in versions}

    plan = await kit.call(api.JOB_ROLLBACK_PLAN, api.IdQuery(id="web"))
    wish = api.JobRevertRequest(job_id="web", job_version=plan.job.version, preserve_counts=True)
    await kit.call(api.JOB_REVERT, wish)
    job = await stored(kit)
    assert (job.tasks[0].image_pin, job.task_groups[0].count) == (pin("c"), 11)


@pytest.mark.parametrize("has_other_image", [True, False])
async def test_a_rollback_names_the_data_that_would_get_an_older_image(kit, has_other_image):
    await add_node(kit)
    for text in "ab":
        job = app(pin(text if has_other_image else "a"))
        config = job.tasks[0].config | {"volumes": ["/srv/db:/data"], "args": [text]}
        await release(kit, job.with_tasks(lambda _, task, config=config: replace(task, config=config)))
    plan = await kit.call(api.JOB_ROLLBACK_PLAN, api.IdQuery(id="web"))
    assert [data.path for data in plan.data_at_risk] == ["/srv/db"] * has_other_image


async def test_a_node_keeps_the_images_of_the_job_and_of_its_previous_release(kit):
    node = await add_node(kit)
    for text in "abc":
        await release(kit, app(pin(text)))
    images = {text: KeptImage(namespace="default", job_id="web", content=content(text)) for text in "abc"}
    images["c on arm"] = replace(images["c"], content=content("arm"), digests=(pin("c").digest,))
    request = api.KeptImagesRequest(node_id=node.id, secret_id=node.secret_id, images=tuple(images.values()))
    await kit.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id="web"))
    assert (await kit.call(api.NODE_KEPT_IMAGES, request)).unwanted == (images["a"],)
    await kit.purge("web")
    assert (await kit.call(api.NODE_KEPT_IMAGES, request)).unwanted == request.images


async def test_a_submission_is_told_of_the_nodes_that_could_run_it(kit):
    nodes = [
        await add_node(kit, name, arch)
        for name, arch in (("n1", "amd64"), ("n2", "arm64"), ("n3", "riscv64"))
    ]

    def only(operand, name):
        rule = Constraint(l_target="${node.unique.name}", operand=operand, r_target=name)
        return replace(app(), constraints=(rule,))

    await release(kit, only("=", "n2"))
    (alloc,) = kit.live("web")
    await kit.report(nodes[1], alloc, ClientStatus.RUNNING)
    (task,) = (await kit.call(api.IMAGE_HOSTS, api.ImageHostsRequest(job=only("!=", "n3")))).tasks
    assert [host.name for host in task.hosts] == ["n2", "n1"] and task.running_hosts == 1
    assert task.architectures == ("arm64", "amd64") and task.containers == ((nodes[1].id, alloc.id),)
