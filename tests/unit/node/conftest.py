"""Fixtures of the node's tests."""

from tests.support.node_fixtures import data_dir, docker_engine

__all__ = ["data_dir", "docker_engine"]
