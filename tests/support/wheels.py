"""A clean copy of the checkout to build from: setuptools would reuse stale files of an earlier build."""

import shutil
import subprocess
from pathlib import Path

from tests import ROOT


def copy_checkout(target: Path) -> Path:
    """Copy all files that git does not ignore, with their uncommitted changes."""
    listed = subprocess.check_output(
        ["git", "ls-files", "-z", "-co", "--exclude-standard"], cwd=ROOT, text=True
    )
    for name in filter(None, listed.split("\0")):
        if (ROOT / name).exists():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, target / name, follow_symlinks=False)
    return target
