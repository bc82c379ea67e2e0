"""The programs that the self-contained file takes from conda-forge.

As a program, for `make bench`: installs them into the given directory, and prints the path of their Python. If that is
impossible, it says why, and prints its own. It needs only the standard library.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

#: conda-forge's packages in the file, and the programs that are kept of each.
BUNDLED = {
    "python=3.15": ("python", "python3", "python3.15"),
    "pip": (),
    "restic": ("restic",),
    # exactly the version that `make test-interop` tests, because even patch releases change what reaches a service:
    # 2.11.4 drops headers with an underscore. Later ones may limit stalled transfers, and drop `root_ca_pool`
    "caddy=2.11.2": ("caddy",),
}
#: the oldest supported glibc is 2.28, that of RHEL 8 and Debian 10.
GLIBC = 28
#: the file that marks a complete installation for `make bench`.
STAMP = ".bundled"


def install(prefix: Path) -> None:
    """Create a conda environment with the newest builds of these packages. Raises: SystemExit."""
    if not shutil.which("micromamba"):
        raise SystemExit("micromamba is missing; install it (https://mamba.readthedocs.io) and try again")
    command = ["micromamba", "create", "-y", "-p", str(prefix), "--override-channels", "-c", "conda-forge"]
    environment = os.environ | {"CONDA_OVERRIDE_GLIBC": f"2.{GLIBC}"}
    done = subprocess.run([*command, *BUNDLED], env=environment, capture_output=True, text=True, timeout=1800)
    if done.returncode:
        raise SystemExit(f"micromamba could not install {', '.join(BUNDLED)}:\n{done.stdout}{done.stderr}")


def _python_in(prefix: Path) -> Path:
    stamp = prefix / STAMP
    packages = " ".join(BUNDLED)
    if not stamp.exists() or stamp.read_text() != packages:
        try:
            install(prefix)
        except SystemExit as error:
            print(f"The installer's Python is not available: {error}", file=sys.stderr)
            return Path(sys.executable)
        stamp.write_text(packages)
    return prefix / "bin/python"


if __name__ == "__main__":
    print(_python_in(Path(sys.argv[1])))
