"""From readings to the file and back."""

import asyncio
import shutil
import sqlite3
import subprocess
import sys
from types import SimpleNamespace

import pytest

from daemon.aio.scope import Scope
from daemon.api.usage import ReadUsageRequest
from daemon.model.alloc import Allocation
from daemon.model.errors import Unavailable
from daemon.model.monitoring.usage import DAY_S, HISTORY_S, Bucket
from daemon.model.node import NodeResources
from daemon.node.runner.taskconfig import Placed
from daemon.node.usage.core import Key, Run, Unwritten
from daemon.node.usage.file import UsageFile
from daemon.node.usage.recorder import UsageRecorder
from plugins.cgroups.sample import Sampler
from plugins.driver import ExitResult, TaskStats
from plugins.supervisor.kernel import read_stat
from plugins.supervisor.statistics import sample_processes
from tests.support.serverkit import make_job

NOW, MIB = 20_000 * DAY_S, 2**20
KEY = Key("default", "web", "", 0, "a1", "g", "t")
ONE = Bucket(60, 6000, 0, 60 * 1024, 100, 0, 1024)


@pytest.fixture
def file(tmp_path):
    return UsageFile(tmp_path / "usage.db", 1)


def about(**changes):
    fields = {"namespace": "default", "job_id": "web", "until": 2**40, "step": 900}
    return ReadUsageRequest(id="", **fields | changes)


def ran(*readings, is_new=True, end=None):
    """One reading a second, at half a core: memory, cache and high-water mark in MiB."""
    run, into = Run(KEY, Bucket(memory_limit_mb=96), 0, is_new=is_new), Unwritten()
    for at, (memory, cache, mark) in enumerate(readings, 1):
        stats = TaskStats(
            timestamp_ns=0,
            cpu_total_ns=at * 5 * 10**8,
            cpu_throttled_ns=at * 10**8,
            memory_rss_bytes=memory * MIB,
            memory_cache_bytes=cache * MIB,
            memory_max_usage_bytes=mark * MIB,
        )
        run.read(stats, at, NOW + at, 2000, into)
    if end:
        run.end(end, NOW + len(readings) + 1, into)
    return into


def test_a_spike_between_readings_counts_and_the_cache_does_not():
    assert ran((10, 0, 10), (10, 5, 85)).minutes[NOW][:7] == (2, 2000, 200, 20 << 10, 1000, 100, 80 << 10)
    assert ran((10, 0, 10), (10, 75, 85), (10, 0, 85)).minutes[NOW].memory_peak == 10 << 10


def test_the_past_of_a_recovered_task_is_not_charted_as_its_present():
    found = ran((10, 0, 90), is_new=False)
    assert found.minutes[NOW][:7] == (0, 0, 0, 0, 0, 0, 10 << 10) and found.kernel_peak_kib == 90 << 10


@pytest.mark.parametrize("sizes", [[], [10, 40, 70]])
def test_a_run_of_seconds_has_a_curve_up_to_its_kill(file, sizes):
    file.write({KEY: ran(*((each, 0, each) for each in sizes), end=ExitResult(oom_killed=True))}, NOW)
    found = file.read(about(alloc="a1", ended=NOW + 5), NOW)
    assert [each.memory_peak >> 10 for each in found.tasks[0].buckets.values()] == [*sizes, 96]
    assert (found.step, found.tasks[0].oom_kib) == (1, 96 << 10)


def test_minutes_expire_before_quarters_and_a_wrong_clock_deletes_little(file):
    def ages(step):
        return [(NOW - at) // DAY_S for at in file.read(about(step=step), NOW).tasks[0].buckets]

    for days in (31, 29, 3, 1, 0):
        file.write({KEY: Unwritten({NOW - days * DAY_S: ONE})}, NOW)
    assert (ages(60), ages(900)) == ([1, 0], [29, 3, 1, 0])
    file.write({}, NOW + 10 * HISTORY_S)
    assert ages(900) == [3, 1, 0]


def test_the_size_limit_removes_the_oldest_data(file, tmp_path):
    for at in range(NOW - 6 * 900, NOW + 1, 900):
        file.write({KEY._replace(alloc_id=f"{at}{n:400}"): Unwritten({at: ONE}) for n in range(200)}, at)
        assert (tmp_path / "usage.db").stat().st_size <= MIB
    kept = file.read(about(), NOW).tasks[0].buckets
    assert 1 < len(kept) < 7 and kept[NOW].seconds == 200 * 60


@pytest.mark.parametrize("intact", [0, 100, 4096])
def test_a_damaged_file_is_replaced_and_the_loss_is_reported(file, tmp_path, intact):
    path, new = tmp_path / "usage.db", {KEY: Unwritten({NOW: ONE})}
    file.write(new, NOW)
    path.write_bytes(path.read_bytes()[:intact].ljust(path.stat().st_size, b"\xff"))
    with pytest.raises(sqlite3.DatabaseError):
        file.write(new, NOW)
    file.write(new, NOW)
    found = file.read(about(), NOW)
    assert found.tasks[0].buckets == {NOW: ONE} and "damaged" in found.problem
    assert not file.read(about(since=NOW), NOW).problem


def begin(recorder, name, sample=None):
    job = make_job()
    alloc = Allocation(id=name, name="", job_id="web", task_group="g", node_id="")
    driver = SimpleNamespace(name=name, sample=sample, capabilities=SimpleNamespace(fs_isolation="none"))
    recorder.begin(
        name, driver, Placed(alloc=alloc, job=job, group=job.task_groups[0]), "t", is_new=True, on_oom=print
    )


async def test_what_a_full_disk_refuses_is_written_later(file, monkeypatch):
    recorder = UsageRecorder(file, NodeResources)
    begin(recorder, "a1")
    recorder.end("a1", ExitResult(oom_killed=True, memory_peak_bytes=MIB))
    with monkeypatch.context() as patch:
        patch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=0))
        assert "full" in (await recorder.read(about(), None)).problem
    found = await recorder.read(about(), None)
    assert (found.problem, found.tasks[0].oom_kib) == ("", 1024)


async def test_readings_that_overflow_the_buffer_are_reported_as_lost(tmp_path, monkeypatch):
    monkeypatch.setattr("daemon.node.usage.recorder._UNWRITTEN_MAX", 0)
    recorder = UsageRecorder(UsageFile(tmp_path / "later" / "usage.db", 1), NodeResources)
    for name in ("dropped", "written"):
        begin(recorder, name)
        recorder.end(name, ExitResult(memory_peak_bytes=MIB))
        await recorder.flush()
        (tmp_path / "later").mkdir(exist_ok=True)
    found = await recorder.read(about(), None)
    assert found.tasks[0].allocations == 1 and "lost" in found.problem


async def test_a_driver_that_hangs_delays_no_other(file):
    recorder, asked = UsageRecorder(file, NodeResources), asyncio.Event()

    async def sample(ids):
        asked.set()
        return dict.fromkeys(ids, TaskStats(timestamp_ns=0, memory_rss_bytes=MIB))

    begin(recorder, "hangs", lambda _: asyncio.Event().wait())
    begin(recorder, "works", sample)
    async with Scope("test") as scope:
        scope.spawn(recorder.measure(), "measure")
        await asked.wait()
    assert (await recorder.read(about(), None)).tasks[0].allocations == 1


async def test_a_node_without_a_history_says_so():
    with pytest.raises(Unavailable, match="usage_history_mb"):
        await UsageRecorder(None, NodeResources).read(about(), None)


def test_the_files_of_cgroup_v2(tmp_path):
    (tmp_path / "memory.stat").write_text("anon 100\nfile 50\nshmem 20\nfile_mapped 7\ninactive_anon 9\n")
    (tmp_path / "memory.peak").write_text("400\n")
    (tmp_path / "cpu.stat").write_text("usage_usec 5\nnr_throttled 1\nthrottled_usec 2\n")
    assert Sampler(2, [str(tmp_path)]).read() == TaskStats(
        timestamp_ns=0, cpu_total_ns=5000, cpu_throttled_ns=2000, memory_rss_bytes=120, memory_cache_bytes=30,
        memory_max_usage_bytes=400,
    )  # fmt: skip
    assert Sampler(2, []).read() is None


def test_a_task_without_a_cgroup_has_its_peak():
    code = f"b'x' * {40 * MIB}; print(flush=True); input()"
    with subprocess.Popen(
        [sys.executable, "-Sc", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as task:
        task.stdout.readline()
        found = sample_processes(
            {"m": SimpleNamespace(id="t", pid=task.pid, start=read_stat(task.pid).start)}
        )
        task.kill()
    assert 0 < found["t"].memory_rss_bytes < 40 * MIB < found["t"].memory_max_usage_bytes
