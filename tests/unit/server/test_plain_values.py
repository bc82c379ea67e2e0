"""A project that has its private values in plain text: who sees them, and what their encryption replaces."""

import asyncio
from contextlib import suppress

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Capable
from daemon.model.base import encode
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, EncampError, InvalidInput
from daemon.model.job import JobSource
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.policies import UpdateStrategy
from daemon.model.releases.enclosure import Enclosure, TaskValues
from tests.support.aclkit import GUEST, ask, request_about, token_for
from tests.support.serverkit import make_job

SECRET = "hunter2"
#: `request_about` names the job and its namespace alike.
NAME = "default"


def project(values, *, mark, code="1"):
    """`mark`: "3" encrypts the values; "2" and "" are what earlier versions have stored."""
    env = {"CODE": code}
    if mark != "3":
        env |= {name: value.replace("${", "${char.dollar}{") for name, value in values.items()}
    task = {"env": env, "encrypted_env": tuple(values) if mark == "3" else ()}
    group = {"update": UpdateStrategy(min_healthy_time_ns=0, auto_revert=True)}
    job = make_job(NAME, task=task, group=group, meta={"compose_edition": mark} if mark else {})
    enclosure = Enclosure(tasks=(TaskValues(group="g", task="t", values=values),), unset=("B",))
    return replace(job, enclosure=enclosure) if mark == "3" else job


class Cluster:
    def __init__(self, kit, node):
        self.kit, self.node, self.state = kit, node, kit.server.context.state

    async def release(self, job, header="# Converted from 'compose.yaml'.", *, healthy=True):
        """Returns the id of the allocation that runs it."""
        source = JobSource(source=f"{header}\n{job.tasks[0].env}")
        await self.kit.call(api.JOB_REGISTER, api.JobRegisterRequest(job=job, submission=source))
        return await self.settle(healthy=healthy)

    async def settle(self, *, healthy=True):
        version = self.state.job(NAME, NAME).version
        [alloc] = await self.kit.until(
            "the allocation", lambda: [each for each in self.kit.live(NAME) if each.job_version == version]
        )
        await self.kit.end_stopped()
        await self.kit.report(self.node, alloc, ClientStatus.RUNNING, healthy=True if healthy else None)
        if not healthy:
            await self.kit.call(
                api.DEPLOYMENT_FAIL, api.DeploymentFailRequest(deployment_id=alloc.deployment_id)
            )
        await self.kit.until(
            "the deployment's end", lambda: not self.state.deployment(alloc.deployment_id).active
        )
        return alloc.id

    async def reader(self, *more):
        rules = f'namespace "default" {{\n policy = "read"\n capabilities = {list(more)!r}\n}}'.replace(
            "'", '"'
        )
        return (await token_for(self.kit, "reader", rules + '\nnode { policy = "read" }')).secret_id

    async def leaking_operations(self, token, word=SECRET):
        """Those that tell this token the word, among all that are no writes."""
        leaking = set()
        for operation in api.OPERATIONS.values():
            if (
                isinstance(operation.needs, Capable)
                and operation.served_by == "server"
                and not operation.is_write
            ):
                for request in self._requests(operation, token):
                    if word.encode() in await self._said(operation, request):
                        leaking.add(operation.name)
        return leaking

    def _requests(self, operation, token):
        request = request_about(self.state, operation, NAME, token=token)
        if operation is api.JOB_PLAN:
            request = replace(request, job=replace(request.job, namespace="other"), namespace=NAME)
        yield request
        wishes = {
            "with_jobs": True,
            "only_diff": True,
            "diff": True,
            "index": 1,
            "version": 0,
            "job_version": 0,
        }
        for field, value in wishes.items():
            if field in request.__struct_fields__:
                yield replace(request, **{field: value})

    async def _said(self, operation, request):
        frames = []

        class Stream:
            async def send(self, data):
                frames.append(data)

            async def recv(self):
                await asyncio.Event().wait()

        with suppress(TimeoutError):
            async with asyncio.timeout(0.1):
                try:
                    stream = Stream() if operation.is_stream else None
                    frames.append(
                        await self.kit.dispatcher.call(operation.name, encode(request), GUEST, stream=stream)
                    )
                except EncampError as error:
                    frames.append(f"{error} {error.details}".encode())
        return b"".join(frames)


@pytest.fixture
async def cluster(guarded):
    await guarded.until("the feature level", lambda: guarded.server.context.state.feature_level == LEVEL)
    return Cluster(guarded, await guarded.node())


@pytest.mark.parametrize("mark", ["", "2"])
async def test_a_token_that_may_not_submit_finds_no_value_before_or_after_the_encryption(cluster, mark):
    await cluster.release(project({"A": f"{SECRET}-old"}, mark=mark))
    await cluster.release(project({"A": SECRET}, mark=mark))
    reader = await cluster.reader("plan-job", "revert-job")
    submitter = await token_for(cluster.kit, "submitter", 'namespace "default" { policy = "write" }')
    assert len(await cluster.leaking_operations(submitter.secret_id)) >= 10
    assert await cluster.leaking_operations(reader) == set()
    await cluster.release(project({"A": SECRET}, mark="3", code="public"))
    assert await cluster.leaking_operations(reader) == set()
    assert api.JOB_GET.name in await cluster.leaking_operations(reader, "public")


async def test_a_revert_that_takes_plain_values_into_an_encrypting_version_hides_them(cluster):
    await cluster.release(project({"A": "first"}, mark="3"))
    await cluster.release(project({"A": SECRET}, mark="2", code="2"))
    await cluster.kit.call(api.JOB_REVERT, api.JobRevertRequest(job_id=NAME, job_version=0))
    await cluster.settle()
    assert await cluster.leaking_operations(await cluster.reader()) == set()


async def test_a_job_file_shows_its_environment(cluster):
    await cluster.release(project({"A": SECRET}, mark=""), header="# by hand")
    assert {api.JOB_GET.name, api.JOB_SOURCE.name} <= await cluster.leaking_operations(await cluster.reader())


async def test_a_job_with_hidden_values_is_refused(cluster):
    await cluster.release(project({"A": SECRET}, mark="2"))
    hidden = (await ask(cluster.kit, api.JOB_GET, await cluster.reader(), id=NAME)).job
    with pytest.raises(InvalidInput, match="no value for A.*run its Compose file"):
        await cluster.kit.run(replace(hidden, meta={}))


@pytest.mark.parametrize(
    ("before", "after", "stays"),
    [
        ({}, {}, True),
        ({"A": "a ${x}", "B": ""}, {"A": "a ${x}", "B": ""}, True),
        ({"A": "a", "B": "b"}, {"A": "a", "B": "changed"}, False),
        ({"A": "a", "B": "b"}, {"A": "a"}, False),
        ({"A": "a"}, {"A": "a", "B": "b"}, False),
    ],
)
async def test_the_encryption_alone_replaces_no_container(cluster, before, after, stays):
    first = await cluster.release(project(before, mark="2"))
    assert (await cluster.release(project(after, mark="3")) == first) is stays
    again = await cluster.kit.call(
        api.JOB_PLAN, api.JobPlanRequest(job=project(after, mark="3"), only_diff=True)
    )
    assert again.diff is None


async def test_a_node_of_the_last_release_is_upgraded_first(guarded):
    await guarded.until("the feature level", lambda: guarded.server.context.state.feature_level == LEVEL)
    cluster = Cluster(guarded, await guarded.node(attributes={"kernel.name": "linux", ATTRIBUTE: "6"}))
    await cluster.release(project({"A": "a"}, mark="2"))
    with pytest.raises(Conflict, match="upgrade n1 first"):
        await guarded.run(project({"A": "a"}, mark="3"))


async def test_a_value_of_env_set_stays_through_the_encryption_and_a_later_one_takes_effect(cluster):
    async def set_value(value):
        await cluster.kit.call(
            api.ENV_CHANGE, api.EnvChangeRequest(job_id=NAME, group="g", values={"A": value})
        )
        return await cluster.settle()

    await cluster.release(project({"A": "a", "B": "b"}, mark="2"))
    overridden = await set_value("override")
    assert await cluster.release(project({"A": "a", "B": "b"}, mark="3")) == overridden
    assert await set_value("another") != overridden


async def test_an_automatic_revert_to_plain_values_replaces_no_untouched_container(cluster):
    first = await cluster.release(project({"A": "a"}, mark="2"))
    assert await cluster.release(project({"A": "a"}, mark="3"), healthy=False) == first
    await cluster.kit.until("the revert", lambda: cluster.state.job(NAME, NAME).reverts_to == 0)
    assert await cluster.settle() == first


async def test_a_container_with_an_older_value_is_replaced(cluster):
    first = await cluster.release(project({"A": "old"}, mark="2"))
    await cluster.kit.call(
        api.NODE_ELIGIBILITY, api.NodeEligibilityRequest(node_id=cluster.node.id, eligibility="ineligible")
    )
    await cluster.kit.run_and_settle(project({"A": "new"}, mark="2"))
    assert [alloc.id for alloc in cluster.kit.live(NAME)] == [first]
    await cluster.kit.call(
        api.NODE_ELIGIBILITY, api.NodeEligibilityRequest(node_id=cluster.node.id, eligibility="eligible")
    )
    assert await cluster.release(project({"A": "new"}, mark="3")) != first
