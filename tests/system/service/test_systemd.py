"""The agent as a service under a real systemd: restarts, crashes, hangs, reloads, and a reboot."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.harness import wait_for
from tests.system.service.booted import Booted, booted, why_not

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(bool(why_not()), reason=why_not()),
    pytest.mark.xdist_group("systemd"),
]

RAW = 'plugin "raw_exec" {\n  config {\n    enabled = true\n  }\n}\n'
JOB = """
job "clock" {
  group "g" {
    task "t" {
      driver = "raw_exec"
      kill_timeout = "5s"
      env {
        SAID = "/etc/encamp/said"
      }
      config {
        command = "/bin/sh"
        args    = ["-c", "trap 'echo ended >> $SAID; exit' INT; echo began >> $SAID; while :; do sleep 0.1; done"]
      }
    }
  }
}
"""


#: a container may not change control groups of version 1 unless it is told so.
GROUPS = """
[Unit]
Before=encamp.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'for each in /sys/fs/cgroup/*/; do mount -o remount,rw,bind $$each; done'
"""


@pytest.fixture(scope="module")
def machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Booted]:
    with booted(tmp_path_factory.mktemp("boot")) as machine:
        machine.encamp("operator", "install-service", "-role", "both")
        machine.write("/etc/encamp/raw.hcl", RAW)
        # what takes a minute for people need not take so long here
        machine.write(
            "/etc/systemd/system/encamp.service.d/test.conf",
            "[Unit]\nRequires=groups.service\n[Service]\nWatchdogSec=4\n",
        )
        machine.write("/etc/systemd/system/groups.service", GROUPS)
        machine.write("/etc/default/encamp", "ENCAMP_LEAVE_DEADLINE=20s\n")
        machine.run("systemctl", "daemon-reload")
        machine.run("systemctl", "enable", "--now", "encamp.service", "encamp-leave.service")
        machine.write("/etc/encamp/job.nomad", JOB)
        machine.encamp("job", "run", "-detach", "/etc/encamp/job.nomad")
        wait_for("the task", lambda: machine.tasks(), 40, machine.told)
        yield machine


def main_pid(machine: Booted) -> str:
    return machine.run("systemctl", "show", "--value", "-p", "MainPID", "encamp").strip()


def is_up(machine: Booted) -> bool:
    return machine.run("systemctl", "is-active", "encamp", check=False).strip() == "active"


def allocations(machine: Booted) -> dict[str, str]:
    """Id -> status of those that shall run, by the word of the servers."""
    rows = json.loads(machine.encamp("job", "allocs", "-json", "clock"))
    return {row["ID"]: row["ClientStatus"] for row in rows if row["DesiredStatus"] == "run"}


def test_a_restart_of_the_service_leaves_its_tasks_running(machine: Booted) -> None:
    tasks, before, known = machine.tasks(), main_pid(machine), allocations(machine)
    machine.run("systemctl", "restart", "encamp")
    assert main_pid(machine) != before
    assert machine.tasks() == tasks
    wait_for("the task to be known again", lambda: set(allocations(machine).values()) == {"running"})
    assert allocations(machine).keys() == known.keys() and machine.tasks() == tasks


def test_tasks_live_in_the_slice_without_the_protection_of_the_agent(machine: Booted) -> None:
    for pid in machine.tasks():
        groups = Path(f"/proc/{pid}/cgroup").read_text()
        assert "/encamp.slice/encamp-" in groups, groups
        assert int(Path(f"/proc/{pid}/oom_score_adj").read_text()) >= 0
    assert machine.run("systemctl", "is-active", "encamp-tasks").strip() == "active"


def test_a_crash_of_the_agent_is_recovered(machine: Booted) -> None:
    tasks, before = machine.tasks(), main_pid(machine)
    machine.run("kill", "-KILL", before)
    wait_for(
        "another agent", lambda: is_up(machine) and main_pid(machine) not in ("0", before), 60, machine.told
    )
    assert machine.tasks() == tasks


def test_a_hung_agent_is_restarted_by_the_watchdog(machine: Booted) -> None:
    tasks, before = machine.tasks(), main_pid(machine)
    machine.run("kill", "-STOP", before)
    wait_for(
        "another agent", lambda: is_up(machine) and main_pid(machine) not in ("0", before), 90, machine.told
    )
    assert "watchdog" in machine.journal().lower()
    assert machine.tasks() == tasks


def test_the_status_says_what_the_agent_does(machine: Booted) -> None:
    def status() -> str:
        return machine.run("systemctl", "show", "--value", "-p", "StatusText", "encamp").strip()

    wait_for(
        "the status",
        lambda: status() == "server (leader): 1 node; node: 1 allocation",
        30,
        status,
    )


def test_a_reload_changes_the_log_level_and_keeps_what_is_wrong_away(machine: Booted) -> None:
    before = main_pid(machine)
    machine.write("/etc/encamp/level.hcl", 'log_level = "DEBUG"\n')
    machine.run("systemctl", "reload", "encamp")
    wait_for("the new level", lambda: "the log level is DEBUG" in machine.journal(), 30, machine.journal)
    machine.write("/etc/encamp/level.hcl", 'log_level = "LOUD"\n')
    machine.run("systemctl", "reload", "encamp")
    wait_for("the refusal", lambda: "was not reloaded" in machine.journal(), 30, machine.journal)
    machine.write("/etc/encamp/level.hcl", 'datacenter = "elsewhere"\n')
    machine.run("systemctl", "reload", "encamp")
    wait_for(
        "advice",
        lambda: "take effect when the agent is restarted: datacenter" in machine.journal(),
        30,
        machine.journal,
    )
    machine.write("/etc/encamp/level.hcl", "")
    assert main_pid(machine) == before and is_up(machine)


def test_a_signal_shows_what_the_agent_is_doing(machine: Booted) -> None:
    machine.run("systemctl", "kill", "--kill-whom=main", "-s", "USR1", "encamp")
    wait_for("stacks", lambda: "== task telemetry/pulse" in machine.journal(), 30, machine.journal)
    assert "Current thread" in machine.journal()


def test_a_reboot_stops_the_tasks_in_order_and_starts_them_again(machine: Booted) -> None:
    said = machine.kept / "etc-encamp" / "said"
    said.write_text("")
    machine.shut_down()
    assert said.read_text().splitlines() == ["ended"]
    machine.boot()
    wait_for(
        "the task to run again",
        lambda: said.read_text().splitlines() == ["ended", "began"],
        60,
        machine.journal,
    )
    node = json.loads(machine.encamp("node", "status", "-self", "-json"))
    assert node["Node"]["SchedulingEligibility"] == "eligible"
    assert is_up(machine)


def test_the_service_is_removed_and_its_data_stay(tmp_path: Path) -> None:
    with booted(tmp_path) as machine:
        machine.encamp("operator", "install-service", "-role", "both")
        machine.run("systemctl", "enable", "--now", "encamp.service", "encamp-leave.service")
        refused = machine.encamp("operator", "install-service", "-remove", check=False)
        assert "is active. Stop it first" in refused
        # by this mark, the servers know that they need not miss the node
        machine.run("systemctl", "stop", "encamp-leave.service")
        node = json.loads(machine.encamp("node", "status", "-self", "-json"))
        assert node["Node"]["LastDrain"]["Meta"]["by_hand"] == "true"
        machine.run("systemctl", "disable", "--now", "encamp-leave.service", "encamp.service")
        machine.encamp("operator", "install-service", "-remove")
        assert not list((machine.kept / "etc-systemd-system").glob("encamp*.service"))
        assert (machine.kept / "etc-encamp" / "encamp.hcl").exists()
        assert (machine.kept / "var-lib-encamp" / "server").exists()
