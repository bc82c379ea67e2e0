"""Tests of the terminal UI run in virtual time, but for those with the marker `real_time`."""

import pytest
from textual._compositor import Compositor

from tests.support.banks import is_sample
from tests.support.virtual_time import loop_factories


def pytest_asyncio_loop_factories(item):
    return loop_factories(item)


def _skip_frame(compositor, **options):
    compositor._dirty_regions.clear()


@pytest.fixture(autouse=True)
def skip_unseen_frames(monkeypatch):
    """In `make test`, the screen is drawn only when a test reads it. The other frames take 40% of the time."""
    if is_sample():
        monkeypatch.setattr(Compositor, "render_update", _skip_frame)
