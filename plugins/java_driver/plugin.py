"""Entry point of the java driver."""

from plugins.driver import Driver
from plugins.java_driver.driver import JavaDriver
from plugins.spec import hookimpl


@hookimpl
def encamp_drivers() -> list[type[Driver]]:
    """Return the java driver."""
    return [JavaDriver]
