"""A plugin with a fault in one method: its tasks are neither lost nor doubled, and can be stopped."""

import asyncio
import logging
import os
import signal
from types import SimpleNamespace

import msgspec
import pytest

from plugins.driver import DriverContext, DriverError
from plugins.hosts import driver as hosted
from plugins.hosts import hosts as hosts_module
from plugins.hosts import process
from plugins.hosts.hosts import Hosts, remembered
from plugins.kit_bench import Bench, eventually


@pytest.fixture(scope="module")
def plugin(tmp_path_factory):
    hosts = Hosts(tmp_path_factory.mktemp("hosts"), logging.getLogger("test.hosts"))
    yield hosts.open({"moody": "tests.support.third_party_plugins.moody"})["moody"]
    hosts.close()


@pytest.fixture
async def bench(plugin, tmp_path):
    kind = hosted.hosted_driver(plugin, plugin.description.drivers[0])
    made = Bench(SimpleNamespace(driver_class=kind, needs_supervisor=True, plugin_settings=dict), tmp_path)
    await made.open()
    yield made
    await made.close()


def listening(bench):
    """A new driver, as after a restart of the agent, and the list of its events."""
    events = []
    bench.driver = type(bench.driver)(msgspec.structs.replace(bench.driver.context, emit=events.append))
    return events


def set_moods(bench, *moods):
    for mood in moods:
        (bench.root / "data" / mood).touch()


@pytest.mark.parametrize("mood", ["stop", "hanging", "wait", "destroy"])
async def test_the_supervisor_stands_in_for_a_method_that_fails(bench, mood, monkeypatch):
    monkeypatch.setattr(hosted, "_STOP_GRACE_S", 0.0)
    task = bench.task({})
    await bench.driver.start(task)
    set_moods(bench, mood)
    await bench.driver.stop(task.id, "SIGKILL", 0.2)
    assert (await bench.driver.wait(task.id)).signal == signal.SIGKILL
    await bench.driver.destroy(task.id)


async def test_a_task_that_its_plugin_cannot_recover_goes_on_and_is_taken_back(bench):
    task = bench.task({})
    handle = await bench.driver.start(task)
    set_moods(bench, "recover")
    events = listening(bench)
    await bench.driver.recover(handle)
    assert events[0].message.startswith(
        "The task keeps running, but its plugin is unreachable: "
        "plugin 'moody' has a bug: ValueError: not today, at moody.py:"
    )
    (bench.root / "data/recover").unlink()
    await bench.driver.signal(task.id, "SIGUSR1")
    assert events[1].message == "The plugin has reattached to the task"
    assert (await bench.driver.wait(task.id)).signal == signal.SIGUSR1
    await bench.driver.destroy(task.id)


async def test_after_any_signal_the_plugin_is_started_again_though_it_cannot_recover_a_task(bench, plugin):
    task = bench.task({})
    await bench.driver.start(task)
    set_moods(bench, "recover")
    generation = plugin.process.generation
    os.kill(int((await bench.driver.fingerprint()).attributes["pid"]), signal.SIGRTMIN + 6)
    await eventually(lambda: plugin.process.generation > generation, "a new process", 60)
    found = await bench.driver.fingerprint()
    assert (found.health, found.description) == (
        "healthy",
        "Healthy again: its plugin was killed by signal 40",
    )
    await bench.driver.stop(task.id, "SIGTERM", 5)
    await bench.driver.destroy(task.id)


async def test_nothing_large_reaches_the_servers(bench):
    set_moods(bench, "large", "talkative")
    events = listening(bench)
    found = await bench.driver.fingerprint()
    assert found.health == "unhealthy" and not found.attributes
    assert "plugin 'moody' has a bug: the response to `fingerprint` has 1,000,0" in found.description
    task = bench.task({})
    await bench.driver.start(task)
    (event,) = await eventually(lambda: events, "the event")
    assert (len(event.message), event.details) == (4000, {})
    await bench.driver.destroy(task.id)


async def test_a_start_in_a_hurry_does_not_wait_for_a_plugin_that_hangs(tmp_path, monkeypatch):
    """And what a plugin brings that loads later is known at the next start."""
    gate = tmp_path / "gate"
    os.mkfifo(gate)
    code = f"open({str(gate)!r}).read()\nfrom tests.support.third_party_plugins.moody import encamp_drivers\n"
    (tmp_path / "late_plugin.py").write_text(code)
    monkeypatch.syspath_prepend(tmp_path)
    # without the hurry, each of these waits would outlast the test
    monkeypatch.setattr(hosts_module, "LOAD_S", 3600.0)
    monkeypatch.setattr(process, "LOAD_S", 3600.0)
    monkeypatch.setattr(hosted.HostedDriver._channel, "__defaults__", (3600.0,))
    monkeypatch.setattr(hosts_module, "_HURRY_S", 0.0)
    monkeypatch.setattr(hosts_module, "_QUESTION_S", 0.05)
    hosts = Hosts(tmp_path / "records", logging.getLogger("test.hosts"))
    try:
        with hosts.hurry():
            late = hosts.open({"late": "late_plugin"})["late"]
            kind = hosted.hosted_driver(late, late.description.drivers[0])
            with pytest.raises(DriverError, match="plugin 'late' has not started yet"):
                await kind(DriverContext(node_id="n", node_name="n", data_dir=tmp_path)).held()
        gate.write_text("")
        await eventually(lambda: late.process.generation, "the plugin", 60)
    finally:
        hosts.close()
    assert remembered(tmp_path / "records", "moody") == late.description


def test_no_plugin_starts_once_the_agent_is_stopping(tmp_path):
    """The thread that loads the plugins goes on when a signal cancels the agent's start."""
    hosts = Hosts(tmp_path / "records", logging.getLogger("test.hosts"))
    hosts.close()
    assert hosts.open({"moody": "tests.support.third_party_plugins.moody"}) == {}


@pytest.mark.thorough
async def test_an_agent_that_is_stopping_does_not_wait_for_a_plugin_to_load(tmp_path, monkeypatch):
    began = tmp_path / "began"
    code = f"import signal\nopen({str(began)!r}, 'w').close()\nsignal.pause()\n"
    (tmp_path / "hanging_plugin.py").write_text(code)
    monkeypatch.syspath_prepend(tmp_path)
    hosts = Hosts(tmp_path / "records", logging.getLogger("test.hosts"))
    opening = asyncio.create_task(asyncio.to_thread(hosts.open, {"hanging": "hanging_plugin"}))
    try:
        await eventually(began.exists, "the plugin's import", 60)
    finally:
        await asyncio.to_thread(hosts.close)
    assert await asyncio.wait_for(opening, 10) == {}
    # a record would shorten the next start's wait for a plugin that has never loaded
    assert not list(tmp_path.glob("records/*"))
