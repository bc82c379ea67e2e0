"""Registers the podman driver."""

from plugins.driver import Driver
from plugins.podman_driver.driver import PodmanDriver
from plugins.spec import hookimpl


@hookimpl
def encamp_drivers() -> list[type[Driver]]:
    """Offer the podman driver."""
    return [PodmanDriver]
