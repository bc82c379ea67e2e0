"""Converts the data of older versions into today's forms; see docs/decisions/old-data.md. Pure.

Theory: it runs at one place of the log, so all servers convert the same rows: with the entry that raises the feature
level, or that restores a backup of a lower level. A conversion leaves converted rows alone, makes no job version, and
changes nothing that a node acts on.
"""

from msgspec.structs import replace

from daemon.jobspec.cron import stored_spec
from daemon.model.job import Job
from daemon.model.older import texts
from daemon.model.scheduling.stops import StopRecord
from daemon.model.storage.volume import with_kind_and_owner
from daemon.state import since
from daemon.state.apply.draft import Draft
from daemon.state.volumes import Volumes


def migrate(draft: Draft, level: int) -> None:
    """Raise the tables to a feature level, with the conversions of each level that they have not had."""
    tables = draft.tables
    if tables.feature_level < since.BINDINGS <= level:
        for row in Volumes(tables).earlier_bindings():
            draft.put(tables.bindings, row)
    if tables.feature_level < since.CONVERTED_DATA <= level:
        _convert_schedules(draft)
        _convert_node_events(draft)
        _convert_stops(draft)
        _convert_volumes(draft)
        _verify_backups(draft)
    draft.set_feature_level(max(level, tables.feature_level))


def _convert_schedules(draft: Draft) -> None:
    tables = draft.tables
    for job in list(tables.jobs.values()):
        if (converted := _with_current_specs(job)) is not job:
            draft.put_job(replace(converted, modify_index=draft.index))
    for versions in list(tables.old_versions.values()):
        if (converted_versions := tuple(map(_with_current_specs, versions))) != versions:
            draft.put(tables.old_versions, converted_versions)


def _with_current_specs(job: Job) -> Job:
    """The job itself, if it has no old cron spec."""
    if job.periodic is None:
        return job
    specs = tuple(map(stored_spec, job.periodic.specs))
    return job if specs == job.periodic.specs else replace(job, periodic=replace(job.periodic, specs=specs))


def _convert_node_events(draft: Draft) -> None:
    for node in list(draft.tables.nodes.values()):
        events = tuple(
            replace(event, kind=event.kind or texts.node_event_kind(event.message)) for event in node.events
        )
        if events != node.events:
            # it keeps its `modify_index`, which says whether the node has registered since a restore
            draft.put_node(replace(node, events=events))


def _convert_stops(draft: Draft) -> None:
    """Record the reasons that still decide something: those on lost nodes, and on nodes with volumes."""
    tables = draft.tables
    node_ids = {volume.node_id for volume in tables.volumes.values()}
    node_ids.update(node.id for node in tables.nodes.values() if node.lost)
    for node_id in sorted(node_ids):
        for alloc in list(tables.allocs.by_node(node_id)):
            if alloc.stop is None and (reason := texts.stop_reason_of(alloc.desired_description)):
                draft.put_alloc(
                    alloc, replace(alloc, stop=StopRecord(reason=reason), modify_index=draft.index)
                )


def _convert_volumes(draft: Draft) -> None:
    for volume in Volumes(draft.tables).all():
        converted = with_kind_and_owner(volume)
        if volume.operation is not None and texts.is_interruption(volume.operation.error):
            converted = converted.operating(is_interrupted=True)
        if converted != volume:
            draft.upsert(draft.tables.volumes, converted)


def _verify_backups(draft: Draft) -> None:
    """A target of version 0.4 says nothing about `verify_data`, and gets today's default."""
    targets = draft.tables.stored["backup_targets"].rows
    for target in list(targets.values()):
        if target.verify_data is None:
            draft.upsert(targets, replace(target, verify_data=True))
