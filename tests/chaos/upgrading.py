"""The round that follows docs/manual/upgrade.md: this checkout's installer upgrades the judged version."""

import shutil
from pathlib import Path

from tests.chaos.cluster import TASKS
from tests.chaos.programs import Failure, pause, retry
from tests.chaos.shipping import INSTALLER_FOLDER

_COMMAND = Path("/opt/encamp/current/bin/encamp")
#: for the new feature level to take effect, and for the alerts that it might raise.
_WATCH_S = 120


def _tasks(cluster):
    """The main processes. Children that serve one request have the same command line, and do not last."""

    def processes():
        return {process: job for job in TASKS for process in cluster.processes_of(job)}

    earlier = processes()
    pause(3)
    return {
        process: job
        for process, job in processes().items()
        if process in earlier and process.is_running() and process.parent() not in earlier
    }


def _move_to_opt(cluster, machine):
    """The installer upgrades only a service whose program is in its own directory. The agent is not restarted."""
    program = "/opt/encamp/bin/encamp"
    machine.run("install", "-D", cluster.command, program)
    machine.shell(f"sed -i s,{cluster.command},{program}, /etc/systemd/system/encamp*.service")
    machine.run("systemctl", "daemon-reload")


def _upgrade(cluster, machine, installer):
    cluster.timeline.remark(f"{machine.name}: ./{installer} install")
    # the rest of /usr is this computer's, and read-only
    machine.run("mount", "-t", "tmpfs", "none", "/usr/local/bin")
    _move_to_opt(cluster, machine)
    machine.run(f"./{installer}", "install", timeout_s=900)
    retry(lambda: machine.run(_COMMAND, "operator", "autopilot", "health"), 120)
    if "/opt/encamp/" not in machine.shell("readlink /proc/$(systemctl show --value -p MainPID encamp)/exe"):
        raise Failure(f"{machine.name} still runs the old agent")


def upgrade(cluster):
    (installer,) = (cluster.engine.cache / INSTALLER_FOLDER).glob("encamp-*-linux-*")
    shutil.copy(installer, cluster.share)
    before = _tasks(cluster)
    cluster.target = "leader"
    leader = cluster.victim()
    with cluster.operation("upgrade"):
        for machine in sorted(cluster.machines, key=lambda machine: machine is leader):
            _upgrade(cluster, machine, installer.name)
        cluster.command = _COMMAND
        cluster.is_upgraded = True
        # the changelog's step for a target on an own disk; it is refused until the new level is in effect
        retry(cluster.apply_target, 60)
        pause(_WATCH_S)
        cluster.encamp("cluster status")
    for process, job in before.items():
        if not process.is_running():
            cluster.timeline.report(3, "killed", job, f"the upgrade has ended its process {process.pid}")
    print(f"  {len(before)} processes of tasks were watched")
