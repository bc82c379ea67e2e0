"""`all_or_cancel` takes any amount of work. A node that has only a database has nothing to freeze."""

import pytest

from daemon.aio.futures import all_or_cancel


@pytest.mark.parametrize("count", [0, 1, 3])
async def test_all_work_is_done(count):
    done = []

    async def work(number):
        done.append(number)

    await all_or_cancel(map(work, range(count)))
    assert done == list(range(count))
