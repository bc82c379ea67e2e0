"""Registers the docker driver. The Docker SDK is not imported here, but at the first use of the engine."""

from plugins.docker_driver.driver import DockerDriver
from plugins.driver import Driver
from plugins.spec import hookimpl


@hookimpl
def encamp_drivers() -> list[type[Driver]]:
    """Offer the docker driver."""
    return [DockerDriver]
