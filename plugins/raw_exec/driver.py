"""The raw_exec driver: runs a command directly on the host, as a child of the supervisor.

Theory: there is no isolation. But if the machine allows it, the task has a cgroup, so that all processes which it forks
are found when it is stopped. CPU shares are set, but memory is only measured: a command that does not know of a limit
can use the host's. Without cgroups, a task's processes are found by their parents, by their session, and by a marker in
their environment; the fingerprint says so. The driver is disabled unless the agent is in dev mode or its configuration
enables it, because its jobs have the rights of the agent.

Not here: isolation (exec), logs, reaping and killing (supervisor).
"""

import fnmatch
import os
from typing import ClassVar

from plugins import configblock
from plugins.cgroups.detect import Machine
from plugins.common import TaskView
from plugins.driver import (
    Capabilities,
    DriverContext,
    DriverError,
    Fingerprint,
    TaskConfig,
    TaskHandle,
)
from plugins.process_driver import Command, ProcessDriver
from plugins.raw_exec.config import RawExecConfig, RawExecPluginConfig
from plugins.supervisor.users import check_allowed, find_account


class RawExecDriver(ProcessDriver):
    """Runs `command` with `args` on the host."""

    name = "raw_exec"
    capabilities: ClassVar[Capabilities] = Capabilities(fs_isolation="none", network_modes=("host", "bridge"))
    task_config = RawExecConfig
    plugin_config = RawExecPluginConfig

    def __init__(self, context: DriverContext) -> None:
        super().__init__(context)
        self._config = configblock.decode(RawExecPluginConfig, context.config)

    async def fingerprint(self) -> Fingerprint:
        """Check whether the driver is enabled and the supervisor answers."""
        gone = {"driver.raw_exec": ""}
        if not (self.context.dev or self._config.enabled):
            return Fingerprint(
                health="undetected",
                attributes=gone,
                description='disabled; `plugin "raw_exec" { config { enabled = true } }` in the agent\'s '
                "configuration enables it",
            )
        if self.context.supervisor is None:
            return Fingerprint(
                health="undetected", attributes=gone, description="this agent runs no supervisor"
            )
        if self.context.supervisor.problem:
            return Fingerprint(
                health="unhealthy", attributes=gone, description=self.context.supervisor.problem
            )
        _, why = self.context.supervisor.cgroups()
        note = (
            f"without cgroups ({why}): a process that leaves its task's session may outlive the task"
            if why
            else ""
        )
        return Fingerprint(attributes={"driver.raw_exec": "1"}, description=note)

    @classmethod
    def takes_one_off_runs(cls) -> bool:
        return True

    async def start(self, task: TaskConfig) -> TaskHandle:
        if not (self.context.dev or self._config.enabled):
            raise DriverError("driver 'raw_exec' is disabled on this node")
        config = configblock.decode_task(RawExecConfig, task.config)
        account = find_account(task.user or str(os.geteuid()))
        check_allowed(self.name, account, self._config.denied_host_uids, self._config.denied_host_gids)
        machine = self.supervisor.machine
        return await self.launch(
            task,
            self.command(task, config),
            account,
            oom_score_adj=config.oom_score_adj or None,
            join=_overridden(machine, config),
        )

    async def task_view(self, task_id: str, user: str) -> TaskView:
        known = self.known(task_id)
        changes_user = bool(user) and os.geteuid() == 0
        account = find_account(user or str(os.geteuid()))
        return TaskView(
            pid=known.info.pid,
            start=known.info.start,
            has_own_root=False,
            user=f"{account.uid}:{account.gid}" if changes_user else "",
            groups=tuple(map(str, account.groups)),
            work_dir=known.state["task_dir"],
        )

    def command(self, task: TaskConfig, config: RawExecConfig) -> Command:
        """The job's own command, without the variables that the operator or the job denies."""
        denied = [*self._config.denied_envvars, *config.denied_envvars]
        env = {
            key: value
            for key, value in task.env.items()
            if not any(fnmatch.fnmatchcase(key, pattern) for pattern in denied)
        }
        return Command(argv=[config.command, *config.args], env=env, work_dir=config.work_dir)


def _overridden(machine: Machine | None, config: RawExecConfig) -> list[str]:
    """Return the cgroups that the job names in place of the task's own.

    Raises: DriverError when one does not exist.
    """
    if machine is None:
        return []
    if machine.version == 2:
        wanted = {"": config.cgroup_v2_override} if config.cgroup_v2_override else {}
    else:
        wanted = config.cgroup_v1_override
    found = []
    for controller, path in wanted.items():
        root = machine.roots.get(controller)
        if root is None:
            known = ", ".join(sorted(machine.roots))
            raise DriverError(
                f"cgroup_v1_override: controller {controller!r} is not mounted here (there are: {known})"
            )
        full = path if path.startswith(root + "/") else os.path.join(root, path.lstrip("/"))
        if not os.path.exists(full + "/cgroup.procs"):
            raise DriverError(f"cgroup override: {full!r} is not a cgroup on this node")
        found.append(full)
    return found
