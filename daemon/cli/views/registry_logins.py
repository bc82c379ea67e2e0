"""The credentials for image registries. Pure."""

from collections.abc import Sequence

from daemon.cli.terminal.text import Report, age, table
from daemon.model.security.registry_login import RegistryLogin


def logins(rows: Sequence[RegistryLogin], now_ns: int) -> Report:
    if not rows:
        return ["No logins; `encamp registry login HOST` stores one."]
    cells = [(row.registry, row.namespace, row.username, age(row.modify_time_ns, now_ns)) for row in rows]
    return table(("Registry", "Namespace", "Username", "Stored"), cells)
