"""A driver in a process of its own keeps the same contract as one in the agent."""

import logging

import pytest

from plugins.hosts.driver import HostedDriver, hosted_driver
from plugins.hosts.hosts import Hosts
from tests.support.contracts import RawExecContract


@pytest.fixture(scope="class")
def plain(request, tmp_path_factory):
    hosts = Hosts(tmp_path_factory.mktemp("hosts"), logging.getLogger("test.hosts"))
    plugin = hosts.open({"plain": "tests.support.third_party_plugins.plain"})["plain"]
    (facts,) = plugin.description.drivers
    request.cls.driver_class = hosted_driver(plugin, facts)
    yield
    hosts.close()


@pytest.mark.usefixtures("plain")
class TestHostedContract(RawExecContract):
    driver_class = HostedDriver
