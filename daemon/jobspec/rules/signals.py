"""The rule for names of signals. Pure."""

import signal

from daemon.jobspec.diagnostics import nearest
from daemon.jobspec.rules.problem import Report

_SIGNALS = tuple(name for name in signal.Signals.__members__ if not name.startswith("SIG_"))


def check_signal(name: str, key: str, report: Report) -> None:
    """Check that a signal exists. "" is the default."""
    if "${" in name:
        report.warn(key, "nodes do not expand ${...} in a signal", "use a variable of the job file instead")
    elif name:
        known = name.upper() in _SIGNALS
        report.need(known, key, f'there is no signal "{name}"', nearest(name.upper(), _SIGNALS))
