"""Rules for the `vault` block of a task. Pure."""

import re

from daemon.jobspec.rules.policies import one_of
from daemon.jobspec.rules.problem import Report
from daemon.jobspec.rules.signals import check_signal
from daemon.model.security.vault import Vault

CLUSTER_NAME = re.compile(r"[A-Za-z0-9_-]{1,100}")
#: it is sent in an HTTP header.
NAMESPACE = re.compile(r"[!-~]{0,1024}")


def check_vault(vault: Vault, report: Report) -> None:
    """Check the block that applies to a task."""
    one_of(report, "change_mode", vault.change_mode, ("restart", "signal", "noop"))
    if vault.change_mode == "signal":
        check_signal(vault.change_signal, "change_signal", report)
    is_name = CLUSTER_NAME.fullmatch(vault.cluster) is not None
    report.need(is_name, "cluster", f'"{vault.cluster}" is not a valid name', "use letters, digits, _ and -")
    is_namespace = NAMESPACE.fullmatch(vault.namespace) is not None
    report.need(is_namespace, "namespace", "a namespace of Vault has only ASCII characters, and no spaces")
