"""The script of a mock task: its `config` block.

Durations have the form `1h2m3.5s` or `200ms`, or are a number of nanoseconds.
"""

import msgspec

from plugins.durations import seconds_of


def seconds(text: str) -> float:
    """Return a duration in seconds; an empty string is 0. Raises: ValueError, with a message for the author of the
    job."""
    if not text:
        return 0.0
    if text.isdecimal():
        return int(text) / 1e9
    total = seconds_of(text)
    if total is None:
        raise ValueError(f"{text!r} is not a duration such as 10s or 1m30s")
    return total


def _bad_durations(block: msgspec.Struct, names: tuple[str, ...]) -> list[tuple[str, str]]:
    found = []
    for name in names:
        value = getattr(block, name)
        try:
            if "${" not in value:
                seconds(value)
        except ValueError as error:
            found.append((name, str(error)))
    return found


class ExecCommand(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The script of a command inside the task. If it prints nothing itself, it returns its input as output."""

    run_for: str = ""
    exit_code: int = 0
    exit_signal: int = 0
    exit_err_msg: str = ""
    stdout_string: str = ""
    stdout_repeat: int = 0
    stdout_repeat_duration: str = ""
    stderr_string: str = ""
    stderr_repeat: int = 0
    stderr_repeat_duration: str = ""

    def problems(self) -> list[tuple[str, str]]:
        """Check rules that the types cannot express."""
        return _bad_durations(self, ("run_for", "stdout_repeat_duration", "stderr_repeat_duration"))


class MockConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A task's `config` block."""

    #: The message with which the start fails.
    start_error: str = ""
    #: Let the restart policy retry that failure.
    start_error_recoverable: bool = False
    #: How long the start takes.
    start_block_for: str = ""
    #: How long the task ignores the signal that stops it.
    kill_after: str = ""
    #: How long it runs; by default it exits at once.
    run_for: str = ""
    #: Its exit code.
    exit_code: int = 0
    #: The number of the signal that ends it.
    exit_signal: int = 0
    #: The error that is reported with its exit.
    exit_err_msg: str = ""
    #: The message with which sending a signal fails.
    signal_error: str = ""
    #: The text that it writes to standard output.
    stdout_string: str = ""
    #: How many more times that text is written.
    stdout_repeat: int = 0
    #: The time between two of these writes.
    stdout_repeat_duration: str = ""
    #: The text that it writes to standard error.
    stderr_string: str = ""
    #: How many more times that text is written.
    stderr_repeat: int = 0
    #: The time between two of these writes.
    stderr_repeat_duration: str = ""
    #: What a command does that is run inside the task. If it prints nothing, it echoes its input.
    exec_command: ExecCommand | None = None

    def problems(self) -> list[tuple[str, str]]:
        """Check rules that the types cannot express."""
        names = (
            "start_block_for",
            "kill_after",
            "run_for",
            "stdout_repeat_duration",
            "stderr_repeat_duration",
        )
        return _bad_durations(self, names)
