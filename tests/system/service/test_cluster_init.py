"""`encamp cluster init` under a real systemd."""

import pytest

from tests.system.service.booted import booted, why_not

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(bool(why_not()), reason=why_not()),
    pytest.mark.timeout(400),
    pytest.mark.xdist_group("service page"),
]
INIT = ("cluster", "init", "-advertise", "127.0.0.2")


def test_a_failed_start_is_undone_and_a_successful_one_is_enabled(tmp_path):
    with booted(tmp_path) as machine:
        listing = (
            "find",
            "/etc/systemd/system",
            "/etc/encamp",
            "/etc/default",
            "/etc/tmpfiles.d",
            "/var/lib/encamp",
        )
        machine.write("/etc/encamp/local.hcl", 'client { state_dir = "/proc/none" }')
        before = sorted(machine.run(*listing).split())
        assert "/proc/none" in machine.encamp(*INIT, check=False)
        assert sorted(machine.run(*listing).split()) == before
        machine.write("/etc/encamp/local.hcl", "")
        assert "encamp cluster join" in machine.encamp(*INIT)
        assert machine.run("systemctl", "is-enabled", "encamp", "encamp-leave").split() == ["enabled"] * 2
        machine.run("systemctl", "restart", "encamp")
        assert "alive" in machine.encamp("server", "members", "-context", "admin")
        assert "nothing was changed" in machine.encamp(*INIT)
