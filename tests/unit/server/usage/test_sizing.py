"""What is proposed for a history."""

from itertools import product

import pytest

from daemon.api.usage import TaskHistory
from daemon.model.job import Task
from daemon.model.monitoring.failure import Failure
from daemon.model.monitoring.usage import Bucket
from daemon.model.resources import Resources
from daemon.server.usage.sizing import recommend


def sized(peak=100, mark=100, oom=0, *, throttled=0, failures=(), is_complete=True, ends=False, **resources):
    task = Task(name="t", driver="exec", resources=Resources(**{"cpu": 500, "memory_mb": 1000} | resources))
    history = TaskHistory(
        buckets={0: Bucket(seconds=100, throttled=throttled, memory_peak=peak << 10)}, cpu_seconds={100: 96, 900: 4},
        kernel_peak_kib=mark << 10, oom_kib=oom << 10, lacks_final_peak=True,
    )  # fmt: skip
    return recommend(task, history, failures, 3, is_complete=is_complete, ends=ends)


def test_cpu_follows_a_percentile_and_memory_the_peak():
    found = sized()
    assert (found.proposed.cpu, found.proposed.memory) == (120, 128)
    assert (found.freed_cpu, found.freed_memory_mb) == (3 * 380, 3 * 872)
    assert (sized(throttled=5000).proposed.cpu, sized(cpu=0, cores=2).proposed.cpu) == (500, 0)


def test_memory_is_never_less_than_was_needed_and_a_proposal_is_stable():
    for peak, mark, oom, current in product(
        (1, 15, 100, 999), (0, 100, 3000), (0, 10, 110), (10, 100, 110, 2000)
    ):
        found = sized(peak, mark, oom, memory_mb=current, memory_max_mb=current).proposed
        assert found.memory_max >= found.memory >= max(peak, 1.3 * oom, min(mark, current))
        assert sized(peak, mark, oom, memory_mb=found.memory).proposed.memory == found.memory


@pytest.mark.parametrize("doubt", [{"is_complete": False}, {"mark": 0}, {"mark": 5000}, {"ends": True}])
def test_memory_stays_when_a_peak_may_have_been_missed(doubt):
    assert sized(**doubt).proposed.memory == 1000
    assert len(sized(**doubt).notes) > len(sized().notes)


def test_a_kill_counts_without_its_node():
    kill = Failure(cause="oom", memory_limit_bytes=1024 << 20)
    assert sized(failures=[kill], is_complete=False).proposed.memory == 1536
