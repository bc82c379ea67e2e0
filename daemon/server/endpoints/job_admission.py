"""Job admission: the steps that a job takes before it is stored, in their order. Each lives with its feature.

Theory: a `Change` returns a new job. A `Check` yields problems, which are reported together. A `Guard` raises at once,
with an error of its own. A `Warn` yields what the submitter should know about a job that is accepted. No `Change`
follows a `Check` for the same purpose, so what was checked is what is stored.

Not here: refusing work while the leader is busy (daemon/server/admission.py).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from daemon.api.jobs import JobRequest
from daemon.model.job import Job
from daemon.rpc.dispatch import Call
from daemon.server import (
    address_advice,
    consul_advice,
    edition_steps,
    env_steps,
    job_steps,
    network_steps,
    place_steps,
)
from daemon.server.context import ServerContext
from daemon.server.controllers import dependencies
from daemon.server.controllers.csi import jobs as csi
from daemon.server.controllers.disruptions import outages
from daemon.server.controllers.ingress import admission as ingress
from daemon.server.controllers.launches.admission import check_node_of_schedules
from daemon.server.controllers.multiregion import admission as multiregion
from daemon.server.controllers.volumes import admission as volumes
from daemon.server.pins import admission as pins
from daemon.server.submission import AdmissionParts, Purpose, Submission
from daemon.server.uploads import admission as uploads
from daemon.server.variables import access as variables
from daemon.server.vault import admission as vault

#: the purposes for which a caller sends a whole job.
_SUBMITTED = (Purpose.REGISTER, Purpose.VALIDATE, Purpose.PLAN, Purpose.DIFF)


class Change(NamedTuple):
    run: Callable[[Submission], Job]
    purposes: tuple[Purpose, ...] = _SUBMITTED


class Check(NamedTuple):
    run: Callable[[Submission], Iterable[str]]
    purposes: tuple[Purpose, ...] = _SUBMITTED


class Guard(NamedTuple):
    run: Callable[[Submission], None]
    purposes: tuple[Purpose, ...] = _SUBMITTED


class Warn(NamedTuple):
    run: Callable[[Submission], Iterable[str]]
    purposes: tuple[Purpose, ...] = (Purpose.REGISTER, Purpose.PLAN)


ADMISSION_STEPS: tuple[Change | Check | Guard | Warn, ...] = (
    Change(job_steps.drop_enclosure),
    Change(multiregion.drop_values_of_other_region),
    Change(job_steps.use_namespace_of_request),
    Change(multiregion.use_values_of_this_region),
    Change(job_steps.fill_defaults),
    Change(place_steps.mark_restricted),
    Change(job_steps.record_submitter),
    Change(job_steps.clear_parent),
    Change(csi.record_denied_volumes),
    Change(vault.add_constraints),
    Change(job_steps.keep_stored_fields),
    Change(env_steps.assign_ids),
    Change(env_steps.inherit_overrides),
    Change(env_steps.drop_foreign_files),
    Change(job_steps.drop_fields_of_newer_levels),
    Change(job_steps.preserve_resources),
    Change(job_steps.preserve_counts),
    Change(pins.pin_uploads),
    Change(pins.keep_migration_basis),
    Change(pins.keep_pins),
    Check(job_steps.check_specification),
    Check(pins.check_pins),
    Check(pins.check_uploaded_images, (Purpose.REGISTER, Purpose.VALIDATE)),
    Check(job_steps.check_region),
    Check(job_steps.check_total_count),
    Check(job_steps.check_priority),
    Check(place_steps.check_limits),
    Check(ingress.check_conflicts),
    Check(dependencies.check_cycles),
    Check(vault.check_secrets),
    Check(uploads.check_uploads),
    Check(env_steps.check_values),
    Check(check_node_of_schedules),
    Check(network_steps.check_network),
    Check(network_steps.check_gathering),
    Check(job_steps.check_kind),
    Guard(job_steps.refuse_change_of_run, tuple(Purpose)),
    Guard(edition_steps.require_edition),
    Guard(job_steps.refuse_problems),
    Guard(place_steps.require_evaluation_priority, (Purpose.REGISTER,)),
    Guard(volumes.require_data_after_revert, (Purpose.REVERT,)),
    Guard(uploads.require_uploads, (Purpose.REVERT, Purpose.SCALE)),
    Guard(network_steps.require_network_and_data, (Purpose.REVERT, Purpose.SCALE)),
    Guard(volumes.require_mount_rights, (Purpose.REGISTER, Purpose.DIFF, Purpose.REVERT)),
    Guard(volumes.require_data_after_update, (Purpose.REGISTER,)),
    Guard(place_steps.require_limits_for_revert, (Purpose.REVERT,)),
    Guard(job_steps.require_scalable_count, (Purpose.SCALE,)),
    Guard(place_steps.require_limits_for_growth, (Purpose.SCALE,)),
    Change(pins.pin_earlier_version, (Purpose.REVERT,)),
    Change(env_steps.keep_present_values, (Purpose.REVERT,)),
    Change(job_steps.repeat_version, (Purpose.REVERT,)),
    Warn(consul_advice.warn_of_missing_consul),
    Warn(address_advice.warn_of_closed_networks),
    Warn(network_steps.warn_of_reopened_ports, (Purpose.REVERT,)),
    Warn(network_steps.warn_of_broken_pairs),
    Warn(network_steps.warn_of_split_segments),
    Warn(network_steps.warn_of_separate_backups, (Purpose.REGISTER,)),
    Warn(network_steps.warn_of_replicas_with_one_volume, (Purpose.REGISTER,)),
    Warn(variables.warn_of_unreadable_variables),
    Warn(volumes.warn_of_mount_rights, (Purpose.PLAN,)),
    Warn(csi.warn_of_host_volumes),
    Warn(place_steps.warn_of_memory_beyond_quota),
    Warn(ingress.warn_of_routes),
    Warn(job_steps.warn_of_deferred_changes),
    Warn(pins.warn_of_unpinned_revert, (Purpose.REVERT,)),
    Warn(job_steps.warn_of_undone_scaling),
    Warn(job_steps.warn_of_repeated_work),
    Warn(env_steps.warn_of_uncompared_values, (Purpose.PLAN, Purpose.DIFF)),
    Warn(env_steps.warn_of_overrides),
    Warn(vault.warn_without_vault),
    Warn(outages.warn_of_outages, (Purpose.PLAN,)),
)


class Admitted(NamedTuple):
    """`job`: as it is to be stored. `written`: see `Submission`."""

    job: Job
    written: Job | None
    warnings: tuple[str, ...]


class JobAdmission:
    """Runs the steps."""

    def __init__(self, context: ServerContext, parts: AdmissionParts) -> None:
        self._context = context
        self._parts = parts

    def as_stored(self, request: JobRequest, call: Call) -> Job:
        """What a registration would make of the job, without any check. Raises: InvalidInput."""
        submission = Submission(Purpose.DIFF, request, call, self._context, self._parts, request.job)
        for step in ADMISSION_STEPS:
            if isinstance(step, Change) and Purpose.DIFF in step.purposes:
                submission.job = step.run(submission)
        return submission.job

    def admit(self, purpose: Purpose, request: JobRequest, call: Call) -> Admitted:
        """Raises: InvalidInput, PermissionDenied."""
        submission = Submission(purpose, request, call, self._context, self._parts, request.job)
        warnings: list[str] = []
        for step in ADMISSION_STEPS:
            if purpose not in step.purposes:
                continue
            if isinstance(step, Change):
                submission.job = step.run(submission)
            elif isinstance(step, Check):
                submission.problems += step.run(submission)
            elif isinstance(step, Guard):
                step.run(submission)
            else:
                warnings += step.run(submission)
        return Admitted(submission.job, submission.written, tuple(warnings))
