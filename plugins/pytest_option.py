"""Adds `--encamp-driver NAME` to pytest: the conformance kit for an installed driver, without a file of its own."""

import os
from pathlib import Path
from typing import Any

_OPTION = "--encamp-driver"
#: tells the collected file the driver, also in the processes of pytest-xdist.
WANTED = "ENCAMP_DRIVER_UNDER_TEST"


def pytest_addoption(parser: Any) -> None:
    """Add the option."""
    parser.getgroup("encamp").addoption(
        _OPTION, metavar="NAME", help="run encamp's conformance kit for this installed task driver"
    )


def pytest_configure(config: Any) -> None:
    """Run the kit in place of the project's own tests."""
    name = config.getoption(_OPTION)
    if name:
        os.environ[WANTED] = name
        config.args = [str(Path(__file__).with_name("kit_installed.py"))]
