"""Says how to back up a host path that the backups of its project leave out. Pure."""

import json
import os
import re
import shlex
from pathlib import PurePath

from daemon.compose.facts import ClusterFacts
from daemon.model.storage.backup_policy import NEVER, BackupPolicy


def backup_advice(path: str, project: str, policy: BackupPolicy, cluster: ClusterFacts) -> str:
    """ "": a registered volume backs it up."""
    path = os.path.normpath(path)
    namespace = cluster.job.namespace if cluster.job is not None else "default"
    options = [] if namespace == "default" else ["-namespace", namespace]
    node_ids = cluster.running_nodes()
    covering = {
        name: volume
        for name, volume in cluster.registered.items()
        if PurePath(path).is_relative_to(volume.path) and (not node_ids or volume.node_id in node_ids)
    }
    for name, volume in covering.items():
        if volume.has_backup and not volume.is_superseded:
            # other nodes may have the same path
            node = f"node {volume.node_id[:8]}"
            return "" if node_ids else f'the volume "{name}" backs it up only if the project runs on {node}'
    for name, volume in covering.items():
        if volume.is_superseded:
            return f'the volume "{name}" has another directory now, which `encamp volume status {name}` shows'
        command = _register_command(name, volume.node_id, volume.path, policy, [*options, "-id", name])
        return f'to back up the volume "{name}", run: {command}'
    label = re.sub(r"[^a-z0-9]+", "-", PurePath(path).name.lower()).strip("-") or "data"
    node_id = min(node_ids) if len(node_ids) == 1 else "NODE"
    lookup = "" if len(node_ids) == 1 else ", with the name of its node for NODE"
    command = _register_command(f"{project}-{label}", node_id, path, policy, options)
    return f"to back it up as a volume, run this{lookup}: {command}"


def may_be_covered(path: str, cluster: ClusterFacts) -> bool:
    """Whether a volume might back it up: the volumes are unknown, or the project has no node yet."""
    volumes = (each for each in cluster.registered.values() if each.has_backup and not each.is_superseded)
    is_inside = any(PurePath(os.path.normpath(path)).is_relative_to(volume.path) for volume in volumes)
    return bool(path) and (not cluster.knows_volumes or (is_inside and not cluster.running_nodes()))


def _register_command(name: str, node_id: str, path: str, policy: BackupPolicy, options: list[str]) -> str:
    settings = {
        "target": policy.target,
        "cron": policy.cron or NEVER,
        "time_zone": policy.time_zone,
        "keep": policy.keep,
        "stop_tasks": policy.stop_tasks,
    }
    backup = {key: value for key, value in settings.items() if value}
    file = json.dumps(
        {"name": name, "node_id": node_id, "host_path": path, "backup": backup}, ensure_ascii=False
    )
    return f"echo {shlex.quote(file)} | {shlex.join(['encamp', 'volume', 'register', *options, '-'])}"
