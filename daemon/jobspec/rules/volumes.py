"""Rules for a dynamic host volume, as an operator asks for it. Pure."""

import posixpath
import re

from daemon.jobspec.rules.constraints import check_constraints
from daemon.jobspec.rules.policies import one_of
from daemon.jobspec.rules.problem import Problem, Report
from daemon.model.base import NS_PER_S
from daemon.model.storage.backup_policy import LONGEST_FREEZE_NS, BackupPolicy
from daemon.model.storage.volume import ACCESS_MODES, ATTACHMENT_MODES, MKDIR, DynamicVolume
lazy from daemon.jobspec import cron
lazy from daemon.model.storage.backup import KEEP_KEYS

#: plugins make paths of these two.
VOLUME_ID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
VOLUME_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,127}(\[[0-9]{1,9}\])?")
_NUMBER = (re.compile(r"[0-9]{1,9}"), "a number")
_MKDIR_PARAMETERS = {
    "mode": (re.compile(r"0?[0-7]{3,4}"), 'octal, such as "0750"'),
    "uid": _NUMBER,
    "gid": _NUMBER,
}


def check_volume(volume: DynamicVolume) -> list[Problem]:
    """All errors and warnings."""
    report = Report()
    message = f'"{volume.id}" is not a full volume id'
    report.need(bool(VOLUME_ID.fullmatch(volume.id)), "id", message, "leave it out for a new volume")
    message = f'"{volume.name}" is not a valid volume name' if volume.name else "a volume needs a name"
    report.need(
        bool(VOLUME_NAME.fullmatch(volume.name)),
        "name",
        message,
        "letters, digits, - _ and ., optionally followed by [NUMBER]",
    )
    for at, (access, attachment) in enumerate(volume.capabilities):
        one_of(report.below(f"capability[{at}]"), "access_mode", access, ACCESS_MODES)
        one_of(report.below(f"capability[{at}]"), "attachment_mode", attachment, ATTACHMENT_MODES)
    least, most = volume.requested_capacity_min_bytes, volume.requested_capacity_max_bytes
    for key, size in (("capacity_min", least), ("capacity_max", most), ("capacity", volume.capacity_bytes)):
        report.need(0 <= size < 2**62, key, f"{key} is out of range")
    report.need(most <= 0 or least <= most, "capacity_max", "capacity_max is less than capacity_min")
    check_constraints(volume.constraints, report, in_task=False)
    for at, each in enumerate(volume.constraints):
        message = (
            f"{each.operand} applies only to allocations; a node never gets two volumes of the same name"
        )
        report.need(not each.operand.startswith("distinct_"), f"constraint[{at}]", message)
    if volume.backup is not None:
        _check_backup(volume.backup, report.below("backup"))
    if volume.plugin_id:
        _check_created(volume, report)
    else:
        _check_registered(volume, report)
    return report.problems


def _check_registered(volume: DynamicVolume, report: Report) -> None:
    path = volume.host_path
    is_plain = path.startswith("/") and path.isprintable() and posixpath.normpath(path) == path
    report.need(is_plain, "host_path", "host_path must be the absolute path of a directory on the node")
    report.need(bool(volume.node_id), "node_id", "node_id is missing", "`encamp node status` lists the nodes")


def _check_created(volume: DynamicVolume, report: Report) -> None:
    advice = "use `encamp volume register` for an existing directory"
    report.need(not volume.host_path, "host_path", "the plugin chooses the path of a new volume", advice)
    report.need(
        not volume.capacity_bytes,
        "capacity",
        "capacity cannot be set: the plugin reports it",
        "write capacity_min",
    )
    if volume.plugin_id != MKDIR:
        return
    if volume.requested_capacity_max_bytes:
        report.warn(
            "capacity_max", "capacity_max has no effect: the mkdir plugin does not limit a volume's size"
        )
    for key, value in volume.parameters.items():
        if key in _MKDIR_PARAMETERS:
            pattern, words = _MKDIR_PARAMETERS[key]
            report.need(bool(pattern.fullmatch(value)), "parameters", f'{key} must be {words}, not "{value}"')
        else:
            report.error(
                "parameters", f'mkdir has no parameter "{key}"', f"it has {', '.join(_MKDIR_PARAMETERS)}"
            )


def _check_backup(policy: BackupPolicy, report: Report) -> None:
    report.need(
        bool(policy.target), "target", "a backup needs a target", "`encamp backup-target list` lists them"
    )
    if policy.cron and (problem := cron.spec_problem(policy.cron)):
        report.error("cron", problem)
    elif policy.cron and (doubt := cron.spec_doubt(policy.cron)):
        report.warn("cron", doubt)
    if policy.rehearse and (problem := cron.spec_problem(policy.rehearse)):
        report.error("rehearse", problem)
    if problem := cron.zone_problem(policy.time_zone):
        report.error("time_zone", problem)
    if policy.max_freeze_ns is not None:
        report.need(
            NS_PER_S <= policy.max_freeze_ns <= LONGEST_FREEZE_NS,
            "max_freeze",
            f"max_freeze must be from 1s to {LONGEST_FREEZE_NS // NS_PER_S}s",
            "for a longer pause, set stop_tasks",
        )
        report.need(
            policy.freezes, "max_freeze", "with stop_tasks or before, nothing is frozen", "remove max_freeze"
        )
    for key, count in policy.keep.items():
        report.need(key in KEEP_KEYS, "keep", f'keep has no key "{key}"', f"it has {', '.join(KEEP_KEYS)}")
        report.need(0 < count < 10**6, "keep", f"keep.{key} must be a number of snapshots from 1 to 999999")
