"""The names by which agents before 0.6 have left things that still run: a node keeps its tasks over any upgrade.

Theory: a container, an interface or a cgroup cannot be renamed while it runs, so both names are looked for. This can go
when the installer finds such tasks, and asks for their restart.

Not here: the data that such containers have written (daemon/node/volumes/kept_copies.py); the replacement of old
helpers, which every upgrade needs (plugins/helpers/kinds.py).
"""

import re
lazy import hashlib

#: the group that systemd delegates to encamp where older units, without the slice, are installed.
DELEGATED = "system.slice/encamp-tasks.service"
#: of an allocation's interface on the node. The guard against forged addresses must cover it.
LEGACY_PORT_PREFIX = "enc"
LEGACY_PORT_PATTERN = LEGACY_PORT_PREFIX + 12 * "[0-9a-f]"
#: of the Caddy that version 0.4 has started.
CADDY_ADMIN_SOCKET = "admin.sock"


def legacy_port_name(alloc_id: str) -> str:
    return LEGACY_PORT_PREFIX + hashlib.sha256(alloc_id.encode()).hexdigest()[:12]


def former_container_name(task_id: str) -> str:
    """For the task id `ALLOC/TASK/ATTEMPT`."""
    alloc, _, rest = task_id.partition("/")
    name, _, attempt = rest.rpartition("/")
    plain = re.sub(r"[^a-zA-Z0-9_.-]+", "-", f"{name}-{alloc}-{attempt}").lstrip("_.-")[:100]
    digest = hashlib.sha256(task_id.encode()).hexdigest()[:8]
    return f"{plain}-{digest}" if plain else f"task-{digest}"


def is_open_to_all(mode: int) -> bool:
    """Whether an allocation's directory is as those were whose tasks all run as `nobody`. They keep that user."""
    return bool(mode & 0o001)


def keeps_stored_table(report: object) -> bool:
    """Whether a proxy's report shows that it takes no table from memory, and so must be replaced."""
    return not getattr(report, "takes_table", True)
