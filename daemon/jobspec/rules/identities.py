"""Rules for the identities of a task. Pure."""

from __future__ import annotations

import re
from collections import Counter

from daemon.jobspec.rules.destinations import warn_if_hidden
from daemon.jobspec.rules.policies import one_of
from daemon.jobspec.rules.problem import Report
from daemon.jobspec.rules.signals import check_signal
from daemon.jobspec.rules.templates import check_path
from daemon.model.job import Task
from daemon.model.template import Identity

_NAME = re.compile(r"[A-Za-z0-9_-]{1,128}")


def check_identities(task: Task, report: Report) -> None:
    """Check all identities of a task."""
    seen = Counter(identity.name for identity in task.identities)
    for at, identity in enumerate(task.identities):
        inner = report.below(f"identity[{at}]")
        inner.need(seen[identity.name] == 1, "name", f'the task has two identities "{identity.name}"')
        _check_identity(task, identity, inner)


def _check_identity(task: Task, identity: Identity, report: Report) -> None:
    good = _NAME.fullmatch(identity.name) is not None
    report.need(
        good, "name", f'"{identity.name}" is not a valid identity name', "use letters, digits, _ and -"
    )
    one_of(report, "change_mode", identity.change_mode, ("noop", "restart", "signal"))
    if identity.change_mode == "signal":
        check_signal(identity.change_signal, "change_signal", report)
    report.need(identity.ttl_ns >= 0, "ttl", "ttl cannot be negative")
    if identity.filepath:
        report.need(identity.file, "filepath", "filepath requires file = true", "file = true")
        check_path(task, identity.filepath, "filepath", report)
        warn_if_hidden(task, identity.filepath, "filepath", report)
    is_for_login = task.vault is not None and identity.name == task.vault.identity
    if not identity.env and not identity.file and not is_for_login:
        report.warn("", f'the task does not get the identity "{identity.name}"', "file = true or env = true")
    elif not identity.audience:
        report.warn(
            "aud", "a token without an audience is accepted by every program", 'aud = ["vault.example"]'
        )
    elif not identity.ttl_ns:
        report.warn("ttl", "a token without a ttl never expires", 'ttl = "1h"')
    if identity.env and identity.ttl_ns and identity.change_mode != "restart":
        report.warn("env", "a running task keeps the old token in its environment", 'change_mode = "restart"')
