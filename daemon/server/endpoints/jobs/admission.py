"""Job admission: the steps that a job takes before it is stored, in their order. Each lives with its feature.

Theory: a `Change` returns a new job. A `Check` yields problems, which are reported together. A `Guard` raises at once,
with an error of its own. A `Warn` yields what the submitter should know about a job that is accepted. No `Change`
follows a `Check` for the same purpose, so what was checked is what is stored. A step with `only` is skipped for a job
without that feature, for which it would do nothing. Checks of a caller's rights are never skipped.

Not here: refusing work while the leader is busy (daemon/server/load_shedding.py).
"""

from collections.abc import Callable, Iterable
from functools import cache
from typing import NamedTuple

from daemon.api.jobs import JobRequest
from daemon.model.job import Job
from daemon.rpc.dispatch import Call
from daemon.server.admission import (
    address_advice,
    consul_advice,
    env_steps,
    file_steps,
    job_steps,
    network_steps,
    oom_default,
    place_steps,
    release_steps,
    value_guards,
    value_ids,
)
from daemon.server.context import ServerContext
from daemon.server.controllers import dependencies
from daemon.server.controllers.csi import jobs as csi
from daemon.server.controllers.databases import admission as databases
from daemon.server.controllers.disruptions import outages
from daemon.server.controllers.ingress import admission as ingress
from daemon.server.controllers.multiregion import admission as multiregion
from daemon.server.controllers.volumes import admission as volumes
from daemon.server.pins import admission as pins
from daemon.server.submission import AdmissionParts, Feature, Purpose, Submission
from daemon.server.uploads import admission as uploads
from daemon.server.variables import access as variables
from daemon.server.vault import admission as vault

#: the purposes for which a caller sends a whole job.
_SUBMITTED = (Purpose.REGISTER, Purpose.VALIDATE, Purpose.PLAN, Purpose.DIFF)


class Change(NamedTuple):
    run: Callable[[Submission], Job]
    purposes: tuple[Purpose, ...] = _SUBMITTED
    only: Feature | None = None


class Check(NamedTuple):
    run: Callable[[Submission], Iterable[str]]
    purposes: tuple[Purpose, ...] = _SUBMITTED
    only: Feature | None = None


class Guard(NamedTuple):
    run: Callable[[Submission], None]
    purposes: tuple[Purpose, ...] = _SUBMITTED
    only: Feature | None = None


class Warn(NamedTuple):
    run: Callable[[Submission], Iterable[str]]
    purposes: tuple[Purpose, ...] = (Purpose.REGISTER, Purpose.PLAN)
    only: Feature | None = None


Step = Change | Check | Guard | Warn

#: these come first, because they can give a job features that its submitter has not written.
COMPLETING_STEPS: tuple[Change, ...] = (
    Change(job_steps.drop_enclosure),
    Change(multiregion.drop_values_of_other_region),
    Change(job_steps.use_namespace_of_request),
    Change(multiregion.use_values_of_this_region),
    Change(job_steps.fill_defaults),
    Change(place_steps.mark_restricted),
    Change(network_steps.isolate_restricted_containers),
    Change(job_steps.record_submitter),
    Change(job_steps.clear_parent),
    Change(csi.record_denied_volumes),
    Change(vault.add_constraints),
    Change(job_steps.keep_stored_fields),
    Change(value_ids.assign_ids),
    Change(file_steps.assign_ids),
    Change(env_steps.inherit_overrides),
    Change(value_ids.record_equals),
    Change(env_steps.record_plain_versions),
    Change(env_steps.drop_foreign_files),
)
ADMISSION_STEPS: tuple[Step, ...] = (
    Guard(release_steps.refuse_other_origin),
    Change(job_steps.preserve_resources, only=Feature.UPDATE),
    Change(job_steps.preserve_counts),
    Change(network_steps.make_ports_private, only=Feature.NETWORK),
    Change(pins.pin_uploads, only=Feature.IMAGES_OR_FILES),
    Change(pins.keep_migration_basis, only=Feature.UPDATE),
    Change(pins.keep_pins, only=Feature.IMAGES_OR_FILES),
    Change(oom_default.fail_on_oom_by_default),
    Check(job_steps.check_specification),
    Change(databases.complete_groups, only=Feature.DATABASE),
    Check(databases.check_images, only=Feature.DATABASE),
    Check(databases.check_machines, only=Feature.DATABASE),
    Check(pins.check_pins, only=Feature.IMAGES_OR_FILES),
    Check(pins.check_uploaded_images, (Purpose.REGISTER, Purpose.VALIDATE), only=Feature.IMAGES_OR_FILES),
    Check(job_steps.check_region),
    Check(job_steps.check_total_count),
    Check(job_steps.check_priority),
    Check(place_steps.check_limits),
    Check(ingress.check_conflicts, only=Feature.SERVICES),
    Check(ingress.check_protection, only=Feature.SERVICES),
    Check(dependencies.check_cycles),
    Check(vault.check_secrets, only=Feature.SECRETS),
    Check(uploads.check_uploads, only=Feature.IMAGES_OR_FILES),
    Check(env_steps.check_values),
    Check(value_guards.check_recipes),
    Check(env_steps.check_unreached_values),
    Check(env_steps.check_values_for_secrets),
    Check(file_steps.check_files, only=Feature.SECRETS),
    Check(env_steps.check_hidden_values),
    Check(env_steps.check_waiting_values, only=Feature.VOLUMES),
    Check(network_steps.check_network, only=Feature.NETWORK),
    Check(network_steps.check_shared_settings, only=Feature.NETWORK),
    Check(network_steps.check_gathering, only=Feature.UPDATE),
    Check(job_steps.check_kind, only=Feature.UPDATE),
    Guard(job_steps.refuse_change_of_run, tuple(Purpose), only=Feature.UPDATE),
    Guard(job_steps.refuse_problems),
    Guard(value_guards.refuse_older_command, only=Feature.UPDATE),
    Guard(value_guards.refuse_lost_values, (Purpose.REGISTER, Purpose.DIFF)),
    Guard(release_steps.refuse_early, (Purpose.DIFF, Purpose.VALIDATE), only=Feature.UPDATE),
    Guard(place_steps.require_evaluation_priority, (Purpose.REGISTER,)),
    Guard(volumes.require_data_after_revert, (Purpose.REVERT,)),
    Guard(uploads.require_uploads, (Purpose.REVERT, Purpose.SCALE)),
    Guard(network_steps.require_network_and_data, (Purpose.REVERT, Purpose.SCALE)),
    Guard(volumes.require_mount_rights, (Purpose.REGISTER, Purpose.DIFF, Purpose.REVERT)),
    Guard(volumes.require_data_after_update, (Purpose.REGISTER,), only=Feature.UPDATE),
    Guard(place_steps.require_limits_for_revert, (Purpose.REVERT,)),
    Guard(job_steps.require_scalable_count, (Purpose.SCALE,)),
    Guard(databases.require_single_servers, (*_SUBMITTED, Purpose.REVERT), only=Feature.UPDATE),
    Guard(databases.require_own_count, (Purpose.SCALE,), only=Feature.DATABASE),
    Guard(place_steps.require_limits_for_growth, (Purpose.SCALE,)),
    Change(pins.pin_earlier_version, (Purpose.REVERT,)),
    Change(env_steps.keep_present_values, (Purpose.REVERT,)),
    Change(value_ids.record_equals, (Purpose.REVERT,)),
    Change(job_steps.repeat_version, (Purpose.REVERT,)),
    Change(databases.excuse_missing_standbys, (Purpose.REGISTER, Purpose.REVERT), only=Feature.DATABASE),
    Warn(consul_advice.warn_of_missing_consul),
    Warn(address_advice.warn_of_closed_networks, only=Feature.SERVICES),
    Warn(network_steps.warn_of_reopened_ports, (Purpose.REVERT,)),
    Warn(network_steps.warn_of_broken_pairs, only=Feature.NETWORK),
    Warn(network_steps.warn_of_split_segments, only=Feature.NETWORK),
    Warn(network_steps.warn_of_separate_backups, (Purpose.REGISTER,), only=Feature.NETWORK),
    Warn(network_steps.warn_of_replicas_with_one_volume, (Purpose.REGISTER,), only=Feature.NETWORK),
    Warn(variables.warn_of_unreadable_variables, only=Feature.SECRETS),
    Warn(volumes.warn_of_mount_rights, (Purpose.PLAN,)),
    Warn(csi.warn_of_host_volumes, only=Feature.VOLUMES),
    Warn(place_steps.warn_of_memory_beyond_quota),
    Warn(ingress.warn_of_routes, only=Feature.SERVICES),
    Warn(job_steps.warn_of_deferred_changes, only=Feature.UPDATE),
    Warn(pins.warn_of_unpinned_revert, (Purpose.REVERT,)),
    Warn(job_steps.warn_of_undone_scaling, only=Feature.UPDATE),
    Warn(databases.warn_of_ended_databases, only=Feature.UPDATE),
    Warn(job_steps.warn_of_lost_hosts, only=Feature.UPDATE),
    Warn(job_steps.warn_of_repeated_work, only=Feature.UPDATE),
    Warn(env_steps.warn_of_uncompared_values, (Purpose.PLAN, Purpose.DIFF), only=Feature.UPDATE),
    Warn(env_steps.warn_of_overrides),
    Warn(value_guards.warn_of_lost_values, (Purpose.PLAN,)),
    Warn(vault.warn_without_vault, only=Feature.SECRETS),
    Warn(outages.warn_of_outages, (Purpose.PLAN,)),
)


@cache
def _steps_for(purpose: Purpose, features: frozenset[Feature]) -> tuple[Step, ...]:
    return tuple(
        step for step in ADMISSION_STEPS if purpose in step.purposes and step.only in (None, *features)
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

    def _completed(self, purpose: Purpose, request: JobRequest, call: Call) -> Submission:
        submission = Submission(purpose, request, call, self._context, self._parts, request.job)
        for step in COMPLETING_STEPS:
            if purpose in step.purposes:
                submission.job = step.run(submission)
        return submission

    def as_stored(self, request: JobRequest, call: Call) -> Job:
        """What a registration would make of the job, without any check. Raises: InvalidInput."""
        submission = self._completed(Purpose.DIFF, request, call)
        for step in _steps_for(Purpose.DIFF, submission.features):
            if isinstance(step, Change):
                submission.job = step.run(submission)
        return submission.job

    def admit(self, purpose: Purpose, request: JobRequest, call: Call) -> Admitted:
        """Raises: InvalidInput, PermissionDenied."""
        submission = self._completed(purpose, request, call)
        warnings: list[str] = []
        for step in _steps_for(purpose, submission.features):
            if isinstance(step, Change):
                submission.job = step.run(submission)
            elif isinstance(step, Check):
                submission.problems += step.run(submission)
            elif isinstance(step, Guard):
                step.run(submission)
            else:
                warnings += step.run(submission)
        return Admitted(submission.job, submission.written, tuple(warnings))
