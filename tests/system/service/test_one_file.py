"""The real self-contained file under systemd: bad disks, and a machine with a virtual environment in /opt/encamp."""

import shutil
import subprocess

import pytest

from tests.support.jobs import service
from tests.system.service.booted import PYTHON, ROOT, booted, why_not

pytestmark = [
    pytest.mark.root,
    pytest.mark.long,
    pytest.mark.skipif(bool(why_not()), reason=why_not()),
    pytest.mark.skipif(not shutil.which("micromamba"), reason="needs micromamba"),
    pytest.mark.timeout(1200),
    pytest.mark.xdist_group("one file"),
]
#: the container sees this directory.
OUT = ROOT / "build/test-dist"
INSTALL = f"{OUT}/encamp-*-linux-* install"


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    shutil.rmtree(OUT, ignore_errors=True)
    subprocess.run(["make", "dist", f"OUT={OUT}"], cwd=ROOT, check=True)
    subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=OUT, check=True)
    with booted(tmp_path_factory.mktemp("machine")) as machine:
        yield machine


def shell(machine, script, **options):
    return machine.run("sh", "-ec", script, limit_s=400, **options)


@pytest.mark.parametrize(
    ("options", "error"), [("size=100m", "free space"), ("nr_inodes=500", "disk full"), ("noexec", "noexec")]
)
def test_a_bad_disk_is_named_and_left_empty(machine, options, error):
    assert error in shell(machine, f"mount -t tmpfs -o {options} none /mnt; ! {INSTALL} -prefix /mnt")
    assert shell(machine, "ls -A /mnt/versions; umount /mnt") == ".lock\n"


def test_a_virtual_environment_is_upgraded_and_stays_intact(machine):
    machine.write("/etc/encamp/raw.hcl", 'plugin "raw_exec" {\n  config { enabled = true }\n}\n')
    machine.write("/etc/default/web.hcl", service("web", args='["-c", "sleep 3000; true"]'))
    prepare = f"""
        {PYTHON} -m venv /opt/encamp
        /opt/encamp/bin/pip install {OUT}/encamp-*.whl
        ln -s /opt/encamp/bin/encamp /usr/local/bin/encamp
        encamp example example-driver /srv
        /opt/encamp/bin/pip install /srv/example-driver
    """
    shell(machine, prepare, online=True)
    shell(machine, "encamp operator install-service -role both; systemctl start encamp")
    shell(machine, "encamp job run /etc/default/web.hcl")
    listing = (
        "cd /opt/encamp; find bin lib pyvenv.cfg ! -type d ! -name '*.pyc' -printf '%p %C@\\n' | sort | cksum"
    )
    tasks, files = machine.tasks(), shell(machine, listing)
    # killed just after the switch, and finished by the next run
    shell(
        machine,
        f"setsid {INSTALL} & until [ -e /opt/encamp/current ]; do kill -0 $!; sleep 0.01; done; kill -9 -$!",
    )
    assert "The agent runs" in shell(machine, INSTALL)
    assert "/versions/" in shell(machine, "readlink /proc/$(systemctl show --value -p MainPID encamp)/exe")
    assert tasks and (machine.tasks(), shell(machine, listing)) == (tasks, files)
    assert "bubble" in shell(machine, "encamp plugin list")
    shell(machine, "encamp job restart -yes web")
