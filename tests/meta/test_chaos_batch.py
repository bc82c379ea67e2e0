"""The checks of the round `batch` notice what they are meant to."""

import pytest

from tests.chaos import batch_checks
from tests.chaos.batch_checks import Attempt, Loss, Sighting

LOSS = Loss("m2", 50)
RETRY_S = 100
RESULT = b'{"token": "second", "seal": "right"}'


@pytest.mark.parametrize(
    ("earlier", "again_s", "is_excused"),
    [
        (Attempt("in/a", "first", "m2", 48), 70, True),
        (Attempt("in/a", "first", "m2", 44, 49), 70, True),
        (Attempt("in/a", "first", "m2", 30, 35), 70, False),
        (Attempt("in/a", "first", "m2", 48), 49, False),
        (Attempt("in/a", "first", "m2", 80, 85), 90, False),
        (Attempt("in/a", "first", "m1", 48, 53), 70, False),
        (Attempt("in/a", "first", "m1", 10, 15, "exit"), 70, False),
        (Attempt("in/a", "first", "m1", 10, 15, "exit"), 101, True),
        (Attempt("in/a", "first", "m1", 10, 15), 101, False),
    ],
)
def test_only_the_power_loss_and_the_retry_excuse_a_second_run(earlier, again_s, is_excused):
    attempts = [earlier, Attempt("in/a", "second", "m3", again_s)]
    assert any(batch_checks.repeated_inputs(attempts, LOSS, RETRY_S)) is not is_excused


def test_nothing_excuses_a_run_after_its_result_has_arrived():
    attempts = [Attempt("in/a", "second", "m3", 70)]
    assert any(batch_checks.repeated_after_arrival(attempts, [Sighting("a.json", RESULT, 49)]))
    assert not any(batch_checks.repeated_after_arrival(attempts, [Sighting("a.json", RESULT, 76)]))


@pytest.mark.parametrize(
    ("files", "is_right"),
    [
        ({"a.json": RESULT}, True),
        ({}, False),
        ({"a.json": RESULT, "encamp-conflicts/0/a.json": RESULT}, False),
        ({"a.json": RESULT.replace(b"second", b"first")}, False),
        ({"a.json": RESULT.replace(b"right", b"wrong")}, False),
    ],
)
def test_the_folder_has_only_the_results_of_the_last_runs(files, is_right):
    attempts = [Attempt("in/a", "first", "m2", 48), Attempt("in/a", "second", "m3", 70, 75)]
    assert any(batch_checks.wrong_results(files, {"in/a": "right"}, attempts)) is not is_right


def test_each_failure_has_its_own_cause_and_lines():
    attempts = [Attempt("in/a\nb", "first", "m1", 10, 15, "exit")]
    listed = "Failed: 'in/a\\nb' (allocation 1 on m1)\n    Exit Code: 7\n    | run first is about to fail\n"
    assert not any(batch_checks.wrong_listing(listed, attempts))
    for wrong in ("", listed * 2, listed.replace("7", "1"), listed.replace("first", "other")):
        assert any(batch_checks.wrong_listing(wrong, attempts))
