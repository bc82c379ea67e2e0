"""Private directories that belong to another user."""

import pytest

from plugins.private import private_directory
from tests.support.other_user import as_user


def expect_refusal(path):
    with pytest.raises(PermissionError, match="belongs to uid 0"):
        private_directory(path)


@pytest.mark.root
def test_an_open_directory_of_somebody_else_is_refused():
    """Only its owner can close it; so an agent that is not root says what to do. In a process of its own."""
    as_user(1, expect_refusal, "/usr")
