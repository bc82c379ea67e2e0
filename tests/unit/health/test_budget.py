"""Which instances the disruption budget lets stop."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from daemon.health.budget import Budget
from daemon.model.alloc import Allocation
from daemon.model.scheduling.disruption import Availability, GroupAvailability

LETTERS = {
    "A": Availability.AVAILABLE,
    "a": Availability.SETTLING,
    "s": Availability.STARTING,
    "?": Availability.SUSPECTED,
    "-": Availability.STOPPING,
    "F": Availability.FAILING,
}


def budget_of(letters, wanted):
    instances = {str(index): LETTERS[letter] for index, letter in enumerate(letters)}
    return Budget(GroupAvailability(wanted=wanted, instances=instances))


def taken(budget, indexes, max_parallel, **options):
    candidates = [
        Allocation(id=str(index), name="", job_id="", task_group="", node_id="") for index in indexes
    ]
    return [int(alloc.id) for alloc in budget.reserve(candidates, max_parallel, **options)]


@pytest.mark.parametrize(
    ("letters", "wanted", "max_parallel", "by_update", "by_drain"),
    [
        ("AAA", 3, 1, [0], [0]),
        ("AAAAA", 5, 2, [0, 1], [0, 1]),
        ("AAAA", 5, 2, [0], [0]),
        ("AAA", 5, 2, [], []),
        ("AAAA", 3, 1, [0], [0]),
        ("A", 1, 1, [0], [0]),
        ("AAF", 3, 1, [2], [2]),
        ("AAF", 3, 2, [2, 0], [2, 0]),
        ("FFF", 3, 2, [0, 1], [0, 1]),
        ("FFs", 3, 1, [0], []),
        ("FF-", 3, 1, [], []),
        ("AAs", 3, 1, [2], []),
        ("AAa", 3, 1, [2], []),
        ("As?", 3, 1, [], []),
        ("aaa", 3, 1, [], []),
        ("AAA", 3, 0, [], []),
    ],
)
def test_the_chosen_instances(letters, wanted, max_parallel, by_update, by_drain):
    everyone = range(len(letters))
    assert taken(budget_of(letters, wanted), everyone, max_parallel) == by_update
    assert taken(budget_of(letters, wanted), everyone, max_parallel, awaits_starts=True) == by_drain


@given(st.text("AAAas?-F", min_size=1, max_size=8), st.integers(1, 8), st.data())
def test_no_series_of_operations_leaves_too_few(letters, wanted, data):
    budget = budget_of(letters, wanted)
    available = {index for index, letter in enumerate(letters) if letter == "A"}
    for _ in range(3):
        max_parallel = data.draw(st.integers(0, 4))
        candidates = data.draw(st.sets(st.integers(0, len(letters) - 1)))
        chosen = set(taken(budget, candidates, max_parallel))
        assert len(chosen) <= max_parallel
        if chosen & available:
            available -= chosen
            assert len(available) >= wanted - max_parallel


def test_it_names_the_gaps():
    assert str(budget_of("AFs", 4)) == "1 of 4 instances are available (1 failing, 1 starting, 1 missing)"
