"""Server tests run in virtual time, but for those with the marker `real_time`."""

from collections.abc import AsyncIterator

import pytest

from tests.support.aclkit import WITH_ACLS
from tests.support.idle_storage import idle_storage
from tests.support.serverkit import Kit
from tests.support.virtual_time import loop_factories


def pytest_asyncio_loop_factories(item):
    return loop_factories(item)


@pytest.fixture(autouse=True)
def _idle_storage():
    with idle_storage():
        yield


@pytest.fixture
async def kit() -> AsyncIterator[Kit]:
    kit = await Kit().start()
    yield kit
    await kit.close()


@pytest.fixture
async def guarded() -> AsyncIterator[Kit]:
    """The same with ACLs."""
    kit = await Kit(WITH_ACLS).start()
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 1)
    yield kit
    await kit.close()
