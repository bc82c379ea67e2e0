"""Real servers and nodes as processes, killed and paused while jobs are submitted, updated and stopped."""

import os
import random
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from contrib.cluster.local import LocalCluster, Member
from daemon.api import catalog as api
from daemon.model.errors import EncampError
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.policies import EphemeralDisk, LogRotation
from daemon.model.resources import Resources
from tests.support.harness import wait_for
from tests.support.hosts import Client
from tests.support.loopback import logs, loopback_cluster

JOBS = 8


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    with loopback_cluster(tmp_path, nodes=2) as cluster:
        yield cluster


def job(number: int, stamp: int, marker: str) -> Job:
    """A task that can be found among the machine's processes by job and stamp."""
    return Job(
        id=f"job-{number}",
        meta={"stamp": str(stamp)},
        task_groups=(
            TaskGroup(
                name="g",
                count=1,
                ephemeral_disk=EphemeralDisk(size_mb=10),
                tasks=(
                    Task(
                        name="t",
                        driver="raw_exec",
                        config={
                            "command": "/bin/sh",
                            "args": ["-c", f": {marker} job-{number} {stamp}; exec sleep 3600"],
                        },
                        env={"STAMP": f"{marker}/{number}/{stamp}"},
                        kill_timeout_ns=1_000_000_000,
                        log_config=LogRotation(max_files=1, max_file_size_mb=1),
                        resources=Resources(cpu=20, memory_mb=16),
                    ),
                ),
            ),
        ),
    )


def running(marker: str) -> dict[int, list[int]]:
    """Job number -> stamps of its processes, by the environment that they were given."""
    found: dict[int, list[int]] = {}
    for process in psutil.process_iter(["name"]):
        try:
            said = process.environ().get("STAMP", "")
        except psutil.NoSuchProcess, psutil.AccessDenied, OSError:
            continue
        if said.startswith(marker) and process.info["name"] == "sleep":
            _, number, stamp = said.split("/")
            found.setdefault(int(number), []).append(int(stamp))
    return found


class Story:
    """What was acknowledged of each job: the stamps that it may have now; 0 is stopped."""

    def __init__(self, cluster: LocalCluster, seed: int) -> None:
        self.source = random.Random(seed)
        self.client = Client(cluster, self.source)
        self.marker = f"chaos-{os.getpid()}"
        self.allowed: dict[int, set[int]] = {number: {0} for number in range(JOBS)}
        self.acknowledged = 0
        self.unknown = 0
        self._stamp = 0

    def act(self) -> None:
        """One change of one job. When its outcome is not known, both states are right."""
        number = self.source.randrange(JOBS)
        stop = self.source.random() < 0.25 and self.allowed[number] != {0}
        self._stamp += 1
        new = 0 if stop else self._stamp
        try:
            if stop:
                self.client.call(api.JOB_DEREGISTER, api.JobDeregisterRequest(id=f"job-{number}"))
            else:
                request = api.JobRegisterRequest(job=job(number, new, self.marker))
                self.client.call(api.JOB_REGISTER, request)
        except EncampError:
            self.allowed[number].add(new)
            self.unknown += 1
        else:
            self.allowed[number] = {new}
            self.acknowledged += 1

    def is_true(self) -> bool:
        """Every job runs as it was acknowledged, once, or not at all."""
        now = running(self.marker)
        return all(
            len(found := now.get(number, [])) <= 1 and (found[0] if found else 0) in allowed
            for number, allowed in self.allowed.items()
        )

    def told(self) -> str:
        return f"allowed {self.allowed}, running {running(self.marker)}"


def break_one(cluster: LocalCluster, source: random.Random) -> None:
    """Kill or pause one member for a while; the others stay."""
    victim: Member = source.choice(list(cluster.members.values()))
    if source.random() < 0.25:
        victim.signal(signal.SIGSTOP)
        yield_for(source.uniform(1, 4))
        victim.signal(signal.SIGCONT)
    else:
        victim.kill()
        yield_for(source.uniform(0, 3))
        victim.start()


def yield_for(seconds: float) -> None:
    """Let the cluster live with the damage."""
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        signal.sigtimedwait([], min(0.1, max(0.0, until - time.monotonic())))


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("seconds", [30, pytest.param(600, marks=pytest.mark.long)])
def test_whoever_is_killed_every_job_ends_as_it_was_acknowledged(cluster: LocalCluster, seconds: int) -> None:
    import threading

    seed = random.randrange(1 << 30)
    print(f"seed {seed}")
    story = Story(cluster, seed)
    breaking = threading.Event()

    def work() -> None:
        while not breaking.is_set():
            story.act()

    thread = threading.Thread(target=work, name="client")
    thread.start()
    source = random.Random(seed + 1)
    until = time.monotonic() + seconds
    try:
        while time.monotonic() < until:
            break_one(cluster, source)
            yield_for(source.uniform(1, 4))
    finally:
        breaking.set()
        thread.join()
    for member in cluster.members.values():
        assert member.is_running, f"{member.name} has ended\n{logs(cluster)}"
    assert story.acknowledged > seconds / 2, (story.acknowledged, story.unknown, logs(cluster))
    wait_for(
        "every job to be as acknowledged", story.is_true, 120, lambda: f"{story.told()}\n{logs(cluster)}"
    )
    # and it stays so: nothing is still on its way
    yield_for(3)
    assert story.is_true(), story.told()
