"""Builds a guest's disk from the cached Debian tree."""

import shutil
import subprocess
import sys
from pathlib import Path

from tests import ROOT
from tests.support.wheels import copy_checkout

#: the newest release whose units have no slice.
RELEASE = "82ec855"
SOURCE = "/srv/encamp"
#: conda-forge's. Debian's own is too old for this checkout, but runs the older release.
PYTHON = "/srv/python/bin/python3"
#: the guest has no network.
OFFLINE = "PIP_NO_INDEX=1 PIP_FIND_LINKS=/srv/wheels PIP_DISABLE_PIP_VERSION_CHECK=1"
_RUNNER = f"""[Service]
ExecStart=/bin/bash /srv/runner.sh
Environment=HOME=/root {OFFLINE}
WorkingDirectory={SOURCE}
Restart=on-failure
RestartSec=1
"""
_PREPARE = """
echo guest > /etc/hostname
echo '127.0.0.1 localhost guest' > /etc/hosts
useradd -m alice
ln -s ../runner.service /etc/systemd/system/multi-user.target.wants/
systemctl enable podman.socket
# they would compete with the tests for the only CPU
systemctl mask getty.target apt-daily.timer apt-daily-upgrade.timer e2scrub_reap.service podman-auto-update.timer
mkdir -p /srv/image/bin
cp /bin/busybox /srv/image/bin
chroot /srv/image /bin/busybox --install -s /bin
tar -C /srv/image -cf /srv/image.tar .
"""


def _run(*words, **options):
    subprocess.run(list(map(str, words)), check=True, timeout=1800, **options)


def _download_wheels(source: Path, wheels: Path, python: str, *more: str) -> Path:
    """Get the dependencies for a version of Python, and return encamp's wheel."""
    # those without a wheel are pure Python, and are built here first
    pip = (sys.executable, "-m", "pip", "--quiet")
    _run(*pip, "wheel", "-w", wheels, "-f", wheels, source)
    (own,) = wheels.glob("encamp-*.whl")
    target = ("--python-version", python, "--only-binary", ":all:")
    _run(*pip, "download", "-d", wheels, "-f", wheels, *target, own, *more)
    return Path(shutil.move(own, source))


def _add_checkout(cache: Path, work: Path) -> None:
    """Its wheel, the dependencies, and their Python."""
    srv = work / "srv"
    shutil.move(_download_wheels(copy_checkout(work / "source"), cache / "wheels", "3.15"), srv)
    shutil.copytree(cache / "wheels", srv / "wheels")
    place = ("--prefix", srv / "python", "--relocate-prefix", "/srv/python", "--always-copy")
    _run("micromamba", "create", "-yq", *place, "--override-channels", "-c", "conda-forge", "python=3.15")


def with_older_release(cache: Path, work: Path) -> Path:
    """A disk with an older release in a virtual environment, and this checkout and its wheel in /srv."""
    srv = work / "srv"
    (srv / "release").mkdir(parents=True)
    archive = subprocess.check_output(["git", "archive", RELEASE], cwd=ROOT)
    _run("tar", "-xC", srv / "release", input=archive)
    # pip evaluates markers for the Python that runs it, which does not need backports.zstd
    _download_wheels(srv / "release", cache / "wheels", "3.13", "backports.zstd")
    copy_checkout(srv / "encamp")
    _add_checkout(cache, work)
    return build(cache, work, _installing("python3", "/srv/release/encamp-*.whl"))


def with_checkout(cache: Path, work: Path, prepare: str) -> Path:
    """A disk with this checkout's wheel in a virtual environment. `prepare`: as for `build`."""
    (work / "srv/encamp").mkdir(parents=True)
    _add_checkout(cache, work)
    return build(cache, work, _installing(PYTHON, "/srv/encamp-*.whl") + prepare)


def _installing(python: str, package: str) -> str:
    return f"""
        {python} -m venv /opt/encamp
        {OFFLINE} /opt/encamp/bin/pip install {package}
        ln -s /opt/encamp/bin/encamp /usr/local/bin/encamp
    """


def build(cache: Path, work: Path, prepare: str) -> Path:
    """Return the path of a new disk image in `work`. `cache` has the tree of contrib/dev/guest-tree.

    The directory `srv` in `work` becomes /srv. The script `prepare` runs in a chroot, which is faster than the guest.
    """
    upper, disk = work / "upper", work / "disk.img"
    for path in (upper / "etc/systemd/system", work / "root", work / "overlay"):
        path.mkdir(parents=True)
    srv = (work / "srv").rename(upper / "srv")
    shutil.copy(Path(__file__).with_name("runner.sh"), srv)
    (upper / "etc/systemd/system/runner.service").write_text(_RUNNER)
    (srv / "prepare").write_text(_PREPARE + prepare)
    script = """
        mount -t overlay overlay -o "lowerdir=$1,upperdir=upper,workdir=overlay" root
        mount --bind /dev root/dev
        env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin chroot root sh -e /srv/prepare
        umount root/dev
        PATH="$PATH:/usr/sbin" mkfs.ext4 -q -d root disk.img 6G
    """
    _run("unshare", "--mount", "sh", "-ec", script, "-", cache / "tree", cwd=work)
    shutil.rmtree(upper)
    return disk
