"""The self-contained file on Debian 13 without Python or a network: `make test-guest STORY=one_file`.

The tests share one machine and build on each other, in the order of this file.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from contrib.release.build import build_tree, build_wheel, pack
from encamp import __version__
from tests.system.guest import image
from tests.system.guest.machine import running
from tests.system.guest.stories import alloc_id, pids, shown, start

VERSIONS = "/opt/encamp/versions"
PYTHON = "/opt/encamp/current/bin/python"
NEXT, BROKEN = "90.0.0", "91.0.0"
PREPARE = r"""
apt-get purge -qqy '^python3' '^libpython3' > /dev/null
mkdir /srv/encamp
systemctl mask docker.service docker.socket containerd.service podman.service podman.socket
echo 'tmpfs /tmp tmpfs noexec' > /etc/fstab
# an address and a default route that lead nowhere
printf '[NetDev]\nName=lan\nKind=dummy\n' > /etc/systemd/network/lan.netdev
printf '[Match]\nName=lan\n[Network]\nAddress=10.0.0.2/24\nGateway=10.0.0.1\n' > /etc/systemd/network/lan.network
systemctl enable systemd-networkd
openssl req -x509 -newkey ed25519 -nodes -subj /CN=our-own -keyout /srv/ca.key \
    -out /usr/local/share/ca-certificates/own.crt
update-ca-certificates
"""


@pytest.fixture(scope="module")
def guest(tmp_path_factory):
    cache, work = Path(os.environ["ENCAMP_TEST_CACHE"]), tmp_path_factory.mktemp("one-file")
    tree, srv = build_tree(build_wheel(work), cache / "dist", work), work / "srv"
    driver = work / "source/contrib/example-driver"
    subprocess.run([sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "-w", srv, driver], check=True)
    site = next(tree.glob("lib/python*/site-packages"))
    source = (site / "encamp/__init__.py").read_text()
    for version in (__version__, NEXT, BROKEN):
        (site / "encamp/__init__.py").write_text(source.replace(__version__, version))
        if version == BROKEN:
            (site / "daemon/agent/run.py").write_text("raise SystemExit('a planted bug')")
        pack(tree, version, srv, level=1)
    with running(cache / "guest", image.build(cache / "guest", work, PREPARE)) as machine:
        yield machine


def install(guest, version, status=0):
    return guest.run(f"umask 077; s=0; /srv/encamp-{version}-linux-x86_64 install || s=$?; [ $s = {status} ]")


def agent_version(guest):
    return Path(guest.run(f"readlink /proc/{shown(guest, 'MainPID')}/exe")).relative_to(VERSIONS).parts[0]


def assert_still_runs(guest, before):
    assert pids(guest, "web", ["exec"]) == before
    assert (
        guest.run(f"encamp alloc exec -i=false {alloc_id(guest, 'web', 'exec')} /bin/echo alive") == "alive"
    )


def test_it_installs_without_python(guest):
    guest.run("! ls /usr/bin/python* && grep ' /tmp .*noexec' /proc/mounts")
    assert f"{VERSIONS}/{__version__}" in install(guest, __version__)
    assert f"## {__version__}" in guest.run("runuser -u alice encamp help changelog")
    guest.run("encamp example shop; test -x shop/www/cgi-bin/visit")
    guest.run(
        "/opt/encamp/current/bin/restic version; ls /opt/encamp/current/share/licenses/{restic,python}/*"
    )


def test_python_has_time_zones_and_the_machine_s_authorities(guest):
    code = """
import plugins.tls, zoneinfo
zoneinfo.ZoneInfo("US/Eastern")
assert "our-own" in str(plugins.tls.client_context().get_ca_certs())
"""
    guest.run(f"{PYTHON} -c '{code}'")


def test_one_command_makes_a_cluster(guest):
    guest.run(f"{PYTHON} -m pip install /srv/encamp_bubble-*.whl")
    guest.run("encamp cluster init")
    assert "path=/opt/encamp/current/bin/encamp " in shown(guest, "ExecStart")
    start(guest, "web", ["exec"])
    assert "restic" in guest.run("encamp node status -self -verbose")


def test_the_job_runs_again_after_a_reboot(guest):
    guest.run("echo ENCAMP_LEAVE_DEADLINE=5s >> /etc/default/encamp")
    guest.reboot()
    pids(guest, "web", ["exec"])
    guest.wait("systemctl is-active -q encamp-leave")


def test_an_upgrade_keeps_the_task_and_the_driver(guest):
    before = pids(guest, "web", ["exec"])
    assert "Carried over encamp-bubble" in install(guest, NEXT)
    assert agent_version(guest) == NEXT
    assert_still_runs(guest, before)
    assert "bubble" in guest.run("encamp node status -self -verbose")


def test_a_version_that_does_not_come_up_is_rolled_back(guest):
    before = pids(guest, "web", ["exec"])
    said = install(guest, BROKEN, status=1)
    assert "a planted bug" in said and f"Rolled back to {NEXT}, which runs again" in said
    assert agent_version(guest) == NEXT
    assert_still_runs(guest, before)


def test_the_same_version_again_restarts_nothing_and_keeps_the_supervisor_s_version(guest):
    agent = shown(guest, "MainPID")
    assert "already installed" in install(guest, NEXT)
    assert shown(guest, "MainPID") == agent
    assert guest.run(f"ls {VERSIONS}").split() == [__version__, NEXT]


def test_a_server_without_root_changes_its_version(guest):
    guest.run("""
        systemctl disable --now encamp-leave encamp
        mv /etc/encamp /var/tmp/etc; mv /var/lib/encamp /var/tmp/data
        encamp operator install-service -role server
        systemctl start encamp
    """)
    install(guest, __version__)
    assert (shown(guest, "User"), agent_version(guest)) == ("encamp", __version__)
    guest.wait("systemctl show -p StatusText encamp | grep -q leader")
