"""The sorted keys of jobs."""

from daemon.state.job_index import SortedKeys


def test_removed_keys_are_released_although_nobody_lists_them():
    keys = SortedKeys()
    for number in range(5000):
        keys.add(("a", str(number)))
        if number % 1000:
            keys.remove(("a", str(number)))
    assert len(keys._keys) + len(keys._fresh) + len(keys._gone) < 200
    assert [name for _, name in keys.since(("", ""))] == ["0", "1000", "2000", "3000", "4000"]
