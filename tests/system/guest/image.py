"""Builds the guest's disk: the cached Debian tree, the previous release installed, and this checkout as its upgrade."""

import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.wheels import copy_checkout
from tests.system.service.page import ROOT, block

#: the newest release whose units have no slice.
RELEASE = "82ec855"
SOURCE = "/srv/encamp"
#: the guest has no network.
OFFLINE = "PIP_NO_INDEX=1 PIP_FIND_LINKS=/srv/wheels PIP_DISABLE_PIP_VERSION_CHECK=1"
_RUNNER = f"""[Service]
ExecStart=/usr/bin/python3 /srv/runner.py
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


def _download_wheels(source: Path, wheels: Path) -> None:
    """The dependencies, for the guest's Python. Those without a wheel are pure Python, and are built here first."""
    pip = (sys.executable, "-m", "pip", "--quiet")
    _run(*pip, "wheel", "-w", wheels, "-f", wheels, source)
    (own,) = wheels.glob("encamp-*.whl")
    target = ("--python-version", "3.13", "--only-binary", ":all:")
    # pip evaluates markers for the Python that runs it, which may be too new to need backports.zstd
    _run(*pip, "download", "-d", wheels, "-f", wheels, *target, own, "setuptools", "wheel", "backports.zstd")
    own.unlink()


def build(cache: Path, work: Path) -> Path:
    """Return the path of a new disk image in `work`. `cache` has the tree of contrib/dev/guest-tree."""
    upper, disk = work / "upper", work / "disk.img"
    srv = upper / "srv"
    for path in (srv / "release", upper / "etc/systemd/system", work / "root", work / "overlay"):
        path.mkdir(parents=True)
    archive = subprocess.check_output(["git", "archive", RELEASE], cwd=ROOT)
    _run("tar", "-xC", srv / "release", input=archive)
    copy_checkout(srv / "encamp")
    _download_wheels(copy_checkout(work / "source"), cache / "wheels")
    shutil.copytree(cache / "wheels", srv / "wheels")
    shutil.copy(Path(__file__).with_name("runner.py"), srv)
    (upper / "etc/systemd/system/runner.service").write_text(_RUNNER)
    # the first block installs python3-venv, which the tree has
    (srv / "prepare").write_text(f"{_PREPARE}\ncd /srv/release\nexport {OFFLINE}\n{block('Install')[1]}")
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
