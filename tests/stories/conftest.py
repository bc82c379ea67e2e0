"""Fixtures of the tests with real agents."""

from tests.support.agent_fixtures import dev_agent, durable_agent, make_agent, private_runtime_directory

__all__ = ["dev_agent", "durable_agent", "make_agent", "private_runtime_directory"]
