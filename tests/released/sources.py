"""The sources of the releases, from the history of this repository."""

import compileall
import subprocess
import tarfile
from io import BytesIO
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: feature level -> the commit of its release.
COMMITS = {1: "61c253f", 2: "82ec855", 3: "c6d74a7b", 4: "c79f8809", 5: "540f86ef", 6: "5dc2c57b"}


def unpack(directory: Path, level: int) -> Path | None:
    """The release's packages, for a PYTHONPATH; None where the history is cut off before it (a shallow clone)."""
    public = "encamp" if level >= 5 else "encamp.py"
    parts = ("daemon", "plugins", "gossip", public, "setup.cfg")
    packed = subprocess.run(
        ["git", "archive", "--format=tar", COMMITS[level], *parts], cwd=ROOT, capture_output=True, check=False
    )
    if packed.returncode != 0:
        return None
    with tarfile.open(fileobj=BytesIO(packed.stdout)) as archive:
        archive.extractall(directory, filter="data")
    # otherwise all agents of a cluster compile the same modules at the same time
    compileall.compile_dir(directory, quiet=1)
    return directory
