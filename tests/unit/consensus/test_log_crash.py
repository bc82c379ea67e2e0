"""Invariant 1 on one server: kill -9 anywhere loses nothing that was acknowledged."""

import pytest

from tests.support.banks import bank, sample
from tests.support.raft.crashes import crash_run


@pytest.mark.parametrize("lives", bank(sample([2], [8]), [20]))
def test_nothing_acknowledged_is_lost(tmp_path, lives):
    crash_run(tmp_path / "log", seed=20, lives=lives)


@pytest.mark.long
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("seed", range(10))
def test_nothing_acknowledged_is_lost_at_200_points(tmp_path, seed):
    crash_run(tmp_path / "log", seed=seed, lives=20)
