"""A server for tests of moves."""

import pytest

from tests.support.movekit import Site


@pytest.fixture
async def site():
    site = await Site().start()
    await site.until("the feature level", lambda: site.state.feature_level > 1)
    yield site
    await site.close()
