"""Tests prove themselves: each small mistake of the lists is seen by the tests of its layer."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.meta.mutations import (
    access,
    applications,
    artifacts,
    clocks,
    clusters,
    csi,
    evaluation,
    leading,
    lives,
    login,
    mesh,
    namespaces,
    on_demand,
    quotas,
    reconciling,
    requests,
    scheduling,
    serving,
    streams,
    terminal_ui,
    vault,
    writes,
)
from tests.meta.mutations.mutate import Mutation, copy_sources, run_tests, survives

ALL = [
    *evaluation.MUTATIONS,
    *scheduling.MUTATIONS,
    *leading.MUTATIONS,
    *reconciling.MUTATIONS,
    *clusters.MUTATIONS,
    *clocks.MUTATIONS,
    *lives.MUTATIONS,
    *writes.MUTATIONS,
    *serving.MUTATIONS,
    *artifacts.MUTATIONS,
    *access.MUTATIONS,
    *quotas.MUTATIONS,
    *terminal_ui.MUTATIONS,
    *vault.MUTATIONS,
    *namespaces.MUTATIONS,
    *login.MUTATIONS,
    *streams.MUTATIONS,
    *mesh.MUTATIONS,
    *applications.MUTATIONS,
    *csi.MUTATIONS,
    *on_demand.MUTATIONS,
    *requests.MUTATIONS,
]
QUICK = ALL[3::50]


@pytest.fixture(scope="module")
def copied(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("mutated")
    copy_sources(directory)
    return directory


@pytest.mark.parametrize("mutation", ALL, ids=str)
def test_it_can_be_made(mutation: Mutation) -> None:
    assert mutation.source.count(mutation.before) == 1, "the source has changed: write the mutation anew"
    assert mutation.before != mutation.after


@pytest.mark.timeout(400)
@pytest.mark.parametrize("mutation", QUICK, ids=str)
def test_it_is_seen(mutation: Mutation, copied: Path) -> None:
    assert not survives(mutation, copied)


@pytest.mark.long
@pytest.mark.timeout(400)
@pytest.mark.parametrize("mutation", [each for each in ALL if each not in QUICK], ids=str)
def test_it_is_seen_too(mutation: Mutation, copied: Path) -> None:
    assert not survives(mutation, copied)


def test_the_right_code_passes(copied: Path) -> None:
    """Otherwise everything would seem to be killed."""
    unchanged = Mutation(ALL[0].file, ALL[0].before, ALL[0].before, ALL[0].tests)
    done = run_tests(unchanged, copied)
    assert done.returncode == 0, done.stdout + done.stderr
