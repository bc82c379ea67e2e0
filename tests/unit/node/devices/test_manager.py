"""Devices on a node: found, given to tasks, measured; a broken plugin harms only itself."""

import asyncio
import inspect
import logging
import sys
import threading
from typing import Any

import msgspec
import pytest

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.cli.views.nodes import plugin_problems
from daemon.model.enums import ClientStatus
from daemon.model.policies import MINUTE, SECOND, RestartPolicy
from daemon.model.resources import AllocatedDevice, AllocatedResources, AllocatedTask
from daemon.node.devices.remote import RemotePlugin
from daemon.rpc.dispatch import Call
from plugins.device import (
    Device,
    DeviceGroup,
    DeviceNode,
    DevicePlugin,
    DeviceStats,
    DriverError,
    Figure,
    Mount,
    Reservation,
)
from plugins.mock_driver.driver import MockDriver
from tests.support.nodekit import Server, make_job, make_task, running, until

GPU = DeviceGroup(
    vendor="acme",
    type="gpu",
    name="one",
    devices=(Device(id="g0", pci_bus_id="0000:65:00.0"), Device(id="g1")),
    attributes={"memory": "8 GiB"},
)


class Gpus(DevicePlugin):
    """Two devices, unless a test changes `groups`."""

    name = "acme"
    period_s = 1.0
    groups: Any = (GPU,)

    async def fingerprint(self) -> Any:
        return self.groups

    async def reserve(self, ids: Any) -> Reservation:
        return Reservation(
            env={"ACME_DEVICES": ",".join(ids)},
            nodes=(DeviceNode(host_path="/dev/null"),),
            mounts=(Mount(host_path="/usr/lib", task_path="/acme"),),
        )

    async def statistics(self) -> Any:
        load = {"load": Figure(value=7, limit=100, unit="%")}
        return [DeviceStats(id=id_, figures=load, summary="load") for id_ in ("g0", "g1", "gone")]


class Watching(MockDriver):
    """Keeps what it is told to start."""

    started: list[Any] = []

    async def start(self, task: Any) -> Any:
        self.started.append(task)
        return await super().start(task)


@pytest.fixture(autouse=True)
def fresh(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Gpus, "groups", (GPU,))
    monkeypatch.setattr(Watching, "started", [])


def given(*ids: str, name: str = "one") -> AllocatedResources:
    device = AllocatedDevice(vendor="acme", type="gpu", name=name, device_ids=ids)
    return AllocatedResources(tasks={"web": AllocatedTask(cpu_shares=100, memory_mb=64, devices=(device,))})


def sick(id_: str) -> DeviceGroup:
    devices = [
        msgspec.structs.replace(one, healthy=one.id != id_, reason="too hot" if one.id == id_ else "")
        for one in GPU.devices
    ]
    return msgspec.structs.replace(GPU, devices=tuple(devices))


@pytest.mark.thorough
async def test_the_servers_learn_of_devices_and_of_each_change(data_dir):
    server = Server()
    async with running(data_dir, server, devices=[Gpus]):
        [group] = server.node.node_resources.devices
        assert (group.key, group.attributes) == ("acme/gpu/one", {"memory": "8 GiB"})
        assert [(one.id, one.healthy) for one in group.instances] == [("g0", True), ("g1", True)]
        Gpus.groups = (sick("g1"),)
        await until(lambda: not server.node.node_resources.devices[0].instances[1].healthy)
        assert server.node.node_resources.devices[0].instances[1].health_description == "too hot"
        Gpus.groups = ()
        await until(lambda: server.node.node_resources.devices == ())


def broken(name_: str, answer: Any) -> type[DevicePlugin]:
    class Broken(Gpus):
        name = name_

        async def fingerprint(self) -> Any:
            return await answer() if inspect.iscoroutinefunction(answer) else answer()

    return Broken


async def test_a_broken_plugin_has_no_devices_and_harms_no_other(data_dir, monkeypatch, caplog):
    monkeypatch.setattr(RemotePlugin, "limit_s", 0.5)
    released = threading.Event()

    def fail() -> Any:
        raise DriverError("the library is missing")

    async def cancel_itself() -> Any:
        raise asyncio.CancelledError

    kinds = [
        broken("fails", fail),
        broken("hangs", asyncio.Event().wait),
        broken("blocks", lambda: released.wait(60)),
        broken("exits", lambda: sys.exit(3)),
        broken("cancels", cancel_itself),
        broken("mistyped", lambda: [msgspec.structs.replace(GPU, attributes={"memory": 8})]),
        broken("doubled", lambda: [GPU, GPU]),
        broken("slashed", lambda: [msgspec.structs.replace(GPU, vendor="a/b")]),
    ]
    server = Server()
    with caplog.at_level(logging.WARNING, "encamp.node"):
        try:
            async with running(data_dir, server, devices=[*kinds, Gpus]):
                assert [group.key for group in server.node.node_resources.devices] == ["acme/gpu/one"]
                assert "device plugin 'fails': the library is missing" in plugin_problems(server.node)
                assert len(plugin_problems(server.node)) == len(kinds)
                alloc_id = server.place(make_job(), allocated_resources=given("g0"))
                await server.status(alloc_id, ClientStatus.RUNNING)
        finally:
            released.set()
    for words in (
        "'fails': the library is missing",
        "'hangs' did not respond within 0.5 s",
        "'blocks' did not respond within 0.5 s",
        "'exits': it failed with SystemExit: 3",
        "'cancels': it failed with CancelledError",
        "'mistyped' sent a malformed response: Expected `str`, got `int`",
        "'doubled' reports 'g0' twice",
        "'slashed': expected a vendor and a type without `/`",
    ):
        assert words in caplog.text


@pytest.mark.thorough
async def test_a_plugin_that_hung_has_its_devices_again(data_dir, monkeypatch, caplog):
    monkeypatch.setattr(RemotePlugin, "limit_s", 0.2)
    released = threading.Event()

    def slow() -> Any:
        released.wait(60)
        return [GPU]

    server = Server()
    try:
        async with running(data_dir, server, devices=[broken("slow", slow)]):
            assert server.node.node_resources.devices == ()
            # it is not asked again before it has come back
            await until(lambda: "'slow' still hangs in an earlier call" in caplog.text)
            released.set()
            await until(lambda: server.node.node_resources.devices != ())
    finally:
        released.set()


async def test_a_task_gets_what_its_devices_need(data_dir):
    server = Server()
    async with running(data_dir, server, devices=[Gpus], extra=[Watching]):
        task = make_task(env={"ACME_DEVICES": "all", "SEEN": "${ACME_DEVICES}"}, config={"run_for": "1h"})
        alloc_id = server.place(make_job(task), allocated_resources=given("g1"))
        await server.status(alloc_id, ClientStatus.RUNNING)
        plain = server.place(make_job(job_id="plain"))
        await server.status(plain, ClientStatus.RUNNING)
        one, other = Watching.started
        # the job cannot give itself other devices
        assert (one.env["ACME_DEVICES"], one.env["SEEN"]) == ("g1", "g1")
        assert [node.host_path for node in one.devices.nodes] == ["/dev/null"]
        assert [mount.task_path for mount in one.devices.mounts] == ["/acme"]
        assert other.devices == Reservation() and "ACME_DEVICES" not in other.env


async def test_a_task_waits_for_a_device_that_is_unhealthy(data_dir):
    Gpus.groups = (sick("g0"),)
    server = Server()
    async with running(data_dir, server, devices=[Gpus]):
        patient = RestartPolicy(attempts=1000, interval_ns=10 * MINUTE, delay_ns=SECOND // 20)
        job = make_job(make_task(restart_policy=patient))
        alloc_id = server.place(job, allocated_resources=given("g0"))

        def told() -> str:
            states = server.allocs[alloc_id].task_states
            return " ".join(event.display_message for event in states["web"].events) if states else ""

        await until(lambda: "device g0 of acme/gpu/one is unhealthy: too hot" in told())
        Gpus.groups = (GPU,)
        await server.status(alloc_id, ClientStatus.RUNNING)


async def test_a_task_whose_device_is_gone_says_so(data_dir):
    server = Server()
    async with running(data_dir, server, devices=[Gpus]):
        job = make_job(make_task(restart_policy=RestartPolicy(attempts=0)))
        alloc_id = server.place(job, allocated_resources=given("g0", name="other"))
        alloc = await server.status(alloc_id, ClientStatus.FAILED)
        texts = [event.display_message for event in alloc.task_states["web"].events]
        assert any("device g0 of acme/gpu/other is not on this node" in text for text in texts), texts


async def test_devices_are_measured(data_dir):
    server = Server()
    async with running(data_dir, server, devices=[Gpus]) as agent:
        alloc_id = server.place(make_job(), allocated_resources=given("g0"))
        await server.status(alloc_id, ClientStatus.RUNNING)
        host = await agent.endpoints.host_stats(
            api.IdQuery(id=agent.node_id), Call(api.NODE_STATS, Caller(Role.LOCAL))
        )
        assert [(one.id, one.pci_bus_id, one.summary) for one in host.devices] == [
            ("g0", "0000:65:00.0", "load"),
            ("g1", "", "load"),
        ]
        call = Call(api.ALLOC_STATS, Caller(Role.LOCAL))
        tasks = (await agent.endpoints.alloc_stats(api.IdQuery(id=alloc_id), call)).tasks
        [mine] = tasks["web"].devices
        assert (mine.id, mine.figures) == ("g0", {"load": api.DeviceFigure(value=7, limit=100, unit="%")})
