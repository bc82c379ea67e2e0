"""The CPU use of a task does not depend on who has asked before."""

import os
import time
from pathlib import Path

import pytest

from plugins.cpu_rate import CpuRate
from plugins.supervisor.statistics import Meter

S = 10**9


@pytest.mark.parametrize(("started_ns", "expected"), [(10 * S, 25), (None, 0), (50 * S, 0)])
def test_the_first_reading_covers_the_time_since_the_start(started_ns, expected):
    assert CpuRate(started_ns).percent(50 * S, 10 * S) == expected


def test_a_reading_right_after_another_one_covers_a_longer_span():
    rate = CpuRate(0)
    assert rate.percent(10 * S, 10 * S) == 100
    assert rate.percent(12 * S, 11 * S) == 50
    assert rate.percent(12 * S + 1000, 11 * S) == pytest.approx(50, abs=0.01)
    assert rate.percent(14 * S, 11 * S) == 0


def test_a_counter_that_goes_back_gives_no_negative_use():
    rate = CpuRate(0)
    rate.percent(S, S)
    assert rate.percent(2 * S, 0) == 0


def test_the_first_reading_of_a_real_process_is_its_average():
    start = int(Path("/proc/self/stat").read_text().rpartition(")")[2].split()[19])
    found = Meter().look(None, os.getpid(), "", start)
    age_s = time.clock_gettime(time.CLOCK_BOOTTIME) - start / os.sysconf("SC_CLK_TCK")
    assert 0 < 100 * found.cpu_total_ns / S / age_s <= found.cpu_percent
