"""Fixtures of all system tests."""

from tests.support.forkserver import fork_server, real_executable

__all__ = ["fork_server", "real_executable"]
