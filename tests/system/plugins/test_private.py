"""Private directories that belong to another user."""

import os
from pathlib import Path

import pytest

from plugins.private import private_directory


@pytest.mark.root
def test_an_open_directory_of_somebody_else_is_refused():
    """Only its owner can close it; so an agent that is not root says what to do. In a process of its own."""
    pid = os.fork()
    if pid == 0:
        status = 1
        try:
            os.setresuid(1, 1, 1)
            private_directory(Path("/usr"))
        except PermissionError as error:
            status = 0 if "belongs to uid 0" in str(error) else 2
        finally:
            os._exit(status)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0
