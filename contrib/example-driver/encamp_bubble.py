"""The task driver bubble: commands see this machine's files, but can change only their own directories."""

from typing import ClassVar

import msgspec

from encamp import Command, ProcessDriver, TaskConfig, hookimpl


class Config(msgspec.Struct, forbid_unknown_fields=True):
    """A task's `config` block."""

    command: str
    args: list[str] = []
    network: bool = True


class Bubble(ProcessDriver):
    """Runs a command in bubblewrap."""

    name = "bubble"
    task_config = Config
    programs: ClassVar = ("bwrap",)

    def command(self, task: TaskConfig, config: Config) -> Command:
        """The task's command, behind that of bubblewrap."""
        words = ["bwrap", "--die-with-parent", "--unshare-ipc", "--ro-bind", "/", "/", "--dev", "/dev"]
        words += ["--proc", "/proc", "--tmpfs", "/tmp"]
        for own in (task.task_dir, task.alloc_dir):
            words += ["--bind", own, own]
        if not config.network:
            words.append("--unshare-net")
        return Command(argv=[*words, "--chdir", task.task_dir, "--", config.command, *config.args])


@hookimpl
def encamp_drivers() -> list[type[Bubble]]:
    """What encamp asks for."""
    return [Bubble]
