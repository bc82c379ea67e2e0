"""What an action is for: the objects behind rows, and the question that is asked before. Pure."""

from collections.abc import Mapping, Sequence
from typing import Any

from daemon.api.resources import PLAIN_RESOURCES
from daemon.cli.terminal.text import clean, first_of, job_name
from tui.actions import Action

#: the objects that an action is for, by kind.
Target = Mapping[str, str]
#: names in a question about several objects.
NAMED_MAX = 12
#: table -> the kind of its rows, where a name alone identifies them.
_NAMED = {"namespaces": "scope", "pools": "pool", "quotas": "quota"} | {
    each.table: each.table for each in PLAIN_RESOURCES
}


def question_for(action: Action, targets: Sequence[Mapping[str, str]]) -> str:
    """What to ask before; "" for nothing."""
    if not action.asks:
        return ""
    if len(targets) == 1:
        target = targets[0]
        names_by_kind = {kind: named(target, kind) for kind in ("job", "name") if kind in target}
        return action.asks.format_map({"name": "it", **target, **names_by_kind})
    names = first_of([named(target, "name") for target in targets], NAMED_MAX)
    return f"For each of these {len(targets)}: {action.label}?\n\n{names}"


def qualified(name: str, namespace: str) -> str:
    """As `web@shop`, because objects of two namespaces may have the same name."""
    return clean(job_name(name, namespace, is_qualified=namespace not in ("", "default")))


def named(target: Mapping[str, str], kind: str = "job") -> str:
    """One object of a target, for a title or a question."""
    return qualified(target.get(kind, ""), target.get("namespace", ""))


def target_of(table: str, row: Mapping[str, Any]) -> dict[str, str]:
    """What a row of a table is, by kind. `kind` says which of them the row itself is."""
    found = _objects(row.get("table", table), row) if row else {}
    return {"kind": next(iter(found)), **found} if found else {}


def _objects(table: str, row: Mapping[str, Any]) -> dict[str, str]:
    """The row's own kind comes first."""
    # an event has an id of its own, and names that of its object
    id_ = row.get("key") or row.get("id", "")
    if table == "jobs":
        return {"job": id_, "namespace": row["namespace"], "name": id_}
    if table == "allocs":
        return {
            "alloc": id_,
            "job": row["job"],
            "name": row["name"],
            "namespace": row["namespace"],
            "node": row["node_id"],
            "node_name": row["node"],
        }
    if table == "nodes":
        return {"node": id_, "node_name": row["name"], "name": row["name"]}
    if table == "services":
        # several jobs may register one name
        of_job = {} if ", " in row["job"] else {"job": row["job"]}
        return {"service": row["name"], "namespace": row["namespace"], "name": row["name"], **of_job}
    if table == "groups":
        return {"job": row["job"], "group": id_}
    if table == "inputs":
        return {"alloc": id_, "name": row["input"]}
    if table == "variables":
        return {"variable": id_, "namespace": row["namespace"], "name": id_}
    if table == "items":
        return {"item": id_}
    if table == "environment":
        override = {"env_override": row["name"]} if row["is_override"] else {}
        return {"env_name": row["name"], "env_group": row["group"], **override}
    if table == "forwards":
        return {"forward": id_, "name": id_}
    if table in ("evals", "deployments"):
        kind = table.removesuffix("s")
        return {kind: id_, "job": row["job"], "namespace": row["namespace"], "name": row["job"]}
    if table == "alerts":
        about = {"job": row["job"], "namespace": row["namespace"]} if row["job"] else {}
        about |= {"node": row["node"], "node_name": row["node"][:8]} if row["node"] else {}
        return {**about, "alert": id_, "name": row["job"] or id_}
    if table == "routes":
        return {"route": row["url"], "namespace": row["namespace"], "name": id_}
    if table == "volumes":
        return _volume(row)
    if table == "snapshots":
        text = f"the backup of {row['time']} (snapshot {id_} of {row['source']})"
        return {"snapshot": id_, "snapshot_text": text}
    if table in _NAMED:
        return {_NAMED[table]: id_, "name": id_}
    return {}


def _volume(row: Mapping[str, Any]) -> dict[str, str]:
    """Only a `host_volume` can be backed up, restored and moved."""
    found = {"volume": row["id"], "type": row["type"], "namespace": row["namespace"], "name": row["name"]}
    if row["type"] == "host" and not row["copy_of"]:
        found |= {"host_volume": row["id"], "node_name": row["node"]}
    return found


_STATUS_COMMANDS = {
    "job": "job status",
    "alloc": "alloc status",
    "node": "node status",
    "eval": "eval status",
    "deployment": "deployment status",
    "service": "service info",
    "volume": "volume status",
    "route": "route status",
    "scope": "namespace status",
    "pool": "node pool info",
    "quota": "quota status",
    **{each.table: f"{each.command} status" for each in PLAIN_RESOURCES},
}


def command_for(target: Mapping[str, str]) -> tuple[str, ...]:
    """The command that describes an object; () if there is none."""
    kind = target.get("kind", "")
    options = ("-type", target["type"]) if kind == "volume" else ()
    return (*_STATUS_COMMANDS[kind].split(), *options, "--", target[kind]) if kind in _STATUS_COMMANDS else ()
