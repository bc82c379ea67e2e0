"""One agent process, composed from its configuration: server role, node role, or both."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from daemon.config.settings import AgentConfig


def run(config: AgentConfig, read_again: Callable[[], AgentConfig] | None = None) -> int:
    """Run an agent until it is told to stop. Returns the exit code. `read_again`: reads the configuration anew."""
    from daemon.agent.run import run_agent

    return run_agent(config, read_again)
