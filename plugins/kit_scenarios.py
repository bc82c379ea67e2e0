"""What the conformance kit asks a driver to run: `config` blocks of tasks.

Driver authors import `plugins.kit` instead.
"""

from typing import Any

from plugins.kit_bench import Scenario


class Scenarios:
    """The tasks that the tests need. None: the driver cannot express it."""

    def plugin_settings(self) -> dict[str, Any]:
        """Return the agent's plugin block."""
        return {}

    def sleeping(self) -> Scenario:
        """Return a task that runs until it is stopped, and ends on SIGTERM."""
        raise AssertionError("a subclass must give `sleeping`")

    def exiting(self, code: int) -> Scenario | None:
        """Return a task that ends at once with this exit code; None when it cannot end with this one."""
        raise AssertionError("a subclass must give `exiting`")

    def broken(self) -> Scenario | None:
        """Return a task that cannot be started."""
        raise AssertionError("a subclass must give `broken`")

    def stubborn(self) -> Scenario | None:
        """Return a task that does not end on SIGTERM. It must print `ready` when it ignores the signal."""
        return None

    def printing(self, stdout: str, stderr: str) -> Scenario | None:
        """Return a task that writes both texts and ends with exit code 0."""
        return None

    def printing_env(self, name: str) -> Scenario | None:
        """Return a task that prints an environment variable and ends."""
        return None

    def echo_argv(self) -> list[str] | None:
        """Return a command that copies its input to its output, for `exec` in a sleeping task."""
        return None

    def failing_argv(self, code: int) -> list[str] | None:
        """Return a command that ends with this exit code, for `exec`."""
        return None


class ShellScenarios(Scenarios):
    """For a driver whose tasks have a `command` and `args`, and find /bin/sh."""

    sleeping_prints = b"ready"

    def shell(self, script: str) -> Scenario:
        """Return a task that runs a shell script."""
        return {"command": "/bin/sh", "args": ["-c", script]}

    def sleeping(self) -> Scenario:
        """A shell that ends on SIGTERM, also as the first process of its own process ids."""
        return self.shell("trap 'exit 1' TERM; echo ready; while :; do sleep 0.05; done")

    def exiting(self, code: int) -> Scenario:
        """A shell that ends."""
        return self.shell(f"exit {code}")

    def broken(self) -> Scenario:
        """Arguments of a wrong type: whatever the driver starts around a command, it must not begin."""
        return {"command": "/bin/true", "args": 5}

    def stubborn(self) -> Scenario:
        """A shell that ignores SIGTERM."""
        return self.shell("trap '' TERM; echo ready; while :; do sleep 1; done")

    def printing(self, stdout: str, stderr: str) -> Scenario:
        """A shell that prints."""
        return self.shell(f"echo '{stdout}'; echo '{stderr}' >&2")

    def printing_env(self, name: str) -> Scenario:
        """A shell that prints a variable."""
        return self.shell(f"echo ${name}")

    def echo_argv(self) -> list[str]:
        """`cat` copies its input."""
        return ["cat"]

    def failing_argv(self, code: int) -> list[str]:
        """A shell that fails."""
        return ["/bin/sh", "-c", f"exit {code}"]
