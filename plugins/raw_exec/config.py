"""Configuration of the raw_exec driver: a task's `config` block and the agent's `plugin "raw_exec"` block."""

import os

import msgspec

from plugins.supervisor.users import range_problems


class RawExecConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A task's `config` block."""

    #: The program: an absolute path, or a name that is searched in the task's directory and in `PATH`.
    command: str
    #: Its arguments.
    args: list[str] = []
    #: The working directory, as an absolute path. The default is the task's directory.
    work_dir: str = ""
    #: An existing cgroup that the task joins instead of its own; absolute, or relative to the cgroup mount.
    cgroup_v2_override: str = ""
    #: For each controller, an existing cgroup that the task joins instead of its own.
    cgroup_v1_override: dict[str, str] = {}
    #: From -1000 to 1000; the higher it is, the sooner the kernel kills the task when memory runs out.
    oom_score_adj: int = 0
    #: Names or patterns (`AWS_*`) of environment variables that the task does not get.
    denied_envvars: list[str] = []

    def problems(self) -> list[tuple[str, str]]:
        """Check rules that the types cannot express."""
        found = []
        if not self.command.strip():
            found.append(("command", "must not be empty"))
        if self.work_dir and "${" not in self.work_dir and not os.path.isabs(self.work_dir):
            found.append(("work_dir", "must be an absolute path"))
        if not -1000 <= self.oom_score_adj <= 1000:
            found.append(("oom_score_adj", "must be between -1000 and 1000"))
        return found


class RawExecPluginConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The agent's plugin block."""

    #: Allow raw_exec tasks, which are not isolated. `-dev` sets it.
    enabled: bool = False
    #: User ids and ranges, such as `0,10-20`, that tasks may not run as.
    denied_host_uids: str = ""
    #: The same for group ids.
    denied_host_gids: str = ""
    #: Names or patterns of environment variables that no task gets.
    denied_envvars: list[str] = []

    def problems(self) -> list[tuple[str, str]]:
        """Check rules that the types cannot express."""
        return range_problems(self, "denied_host_uids", "denied_host_gids")
