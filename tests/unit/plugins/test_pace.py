"""The estimate of the time left."""

from plugins.pace import Pace


def test_it_counts_from_the_first_progress_and_anew_when_that_goes_back():
    pace = Pace()
    moments = [(0, 0), (0, 50), (10, 60), (30, 62), (5, 63), (15, 73), (120, 74)]
    estimates = [pace.seconds_left(done, 100, now_s) for done, now_s in moments]
    assert estimates == [None, None, None, 7, None, 85, None]
