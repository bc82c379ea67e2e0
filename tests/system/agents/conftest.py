"""Fixtures of the tests with real agents."""

from tests.support.agent_fixtures import dev_agent, durable_agent, make_agent, private_runtime_directory
from tests.support.members import machines  # noqa: F401 - a fixture

__all__ = ["dev_agent", "durable_agent", "make_agent", "private_runtime_directory"]
