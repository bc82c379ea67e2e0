"""everyday: containers on three machines, beside Nomad, Docker Swarm, Docker Compose and the bare engine."""

import json
import os
import shutil
import subprocess
import sys
import tempfile

from tests import ROOT
from tests.meta.bench.report import Figure


def run(scale, *options):
    """Measure in another process, because the parent of a sandbox can start no further ones."""
    if os.getuid() or not all(map(shutil.which, ("micromamba", "apt-get"))):
        print("everyday is skipped: it needs root on Debian, and micromamba")
        return []
    with tempfile.NamedTemporaryFile() as out:
        command = [
            sys.executable,
            "-m",
            __name__,
            f"--repeats={max(1, round(3 * scale))}",
            f"--out={out.name}",
            *options,
        ]
        subprocess.run(command, cwd=ROOT, check=True)
        return [Figure(**fields) for fields in json.load(out)]
