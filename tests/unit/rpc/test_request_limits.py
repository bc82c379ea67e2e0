"""Requests that cannot arrive fail at once, and errors that nobody waits for are not logged."""

import asyncio
import gc

import pytest

from daemon.aio.futures import fail
from daemon.api import catalog as api
from daemon.model.errors import InvalidInput, NotFound, NotLeader
from daemon.rpc.address import Address, parse_address
from daemon.rpc.client import Client
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.frames import MESSAGE_BYTES_MAX
from daemon.rpc.sync_client import Connection
from daemon.rpc.transport.listener import Listener


async def test_a_request_above_the_limit_is_refused_before_it_is_sent():
    listener = Listener(Dispatcher())
    address = await listener.start(Address("tcp", "127.0.0.1:0"))
    huge = api.VariablePutRequest(path="a", items={"k": MESSAGE_BYTES_MAX * "x"})
    client = Client(parse_address(address))
    await client.start()

    def call():
        with Connection.open(address, environment={}) as connection:
            connection.call(api.VARIABLE_PUT, huge)

    for asking in (client.call(api.VARIABLE_PUT, huge), asyncio.to_thread(call)):
        with pytest.raises(InvalidInput, match="was not sent: it has 64 MiB"):
            await asking
    with pytest.raises(NotFound, match="does not serve"):
        await client.call(api.VARIABLE_LIST, api.Query())
    await client.close()
    await listener.close()


async def test_the_error_of_a_future_whose_reader_has_gone_is_not_logged(caplog):
    future = asyncio.get_running_loop().create_future()
    fail(future, NotLeader("replaced"))
    fail(future, NotLeader("again"))
    del future
    gc.collect()
    assert "never retrieved" not in caplog.text
