"""The servers learn of every change of a driver's health."""

import pytest

from daemon.model.base import decode, encode
from daemon.model.node import Node
from plugins.driver import Fingerprint
from plugins.mock_driver.driver import MockDriver
from tests.support.nodekit import Server, running, until


@pytest.mark.parametrize(("before", "after"), [("healthy", "unhealthy"), ("unhealthy", "healthy")])
async def test_a_change_is_registered_although_no_attribute_changes(tmp_path, monkeypatch, before, after):
    class Changing(MockDriver):
        name = "changing"
        health = before

        async def fingerprint(self):
            return Fingerprint(health=Changing.health, description=Changing.health)

    class Remote(Server):
        def __setattr__(self, name, value):
            # as over a socket, it shares no object with the agent
            super().__setattr__(name, decode(encode(value), Node) if isinstance(value, Node) else value)

    monkeypatch.setattr("daemon.node.drivers.manager._UNHEALTHY_PERIOD_S", 0.05)
    server = Remote()
    async with running(tmp_path, server, extra=[Changing], driver_period_s=0.05):
        assert server.node.drivers["changing"].health_description == before
        Changing.health = after
        await until(lambda: server.node.drivers["changing"].health_description == after)
