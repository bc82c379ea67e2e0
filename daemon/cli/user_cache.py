"""Where commands keep what only saves them time."""

import os
from pathlib import Path


def cache_folder(name: str) -> Path:
    """It may not exist yet."""
    return Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "encamp", name)
