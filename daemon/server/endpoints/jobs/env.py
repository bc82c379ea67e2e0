"""Env.*: the overrides of a job's environment, which daemon/model/releases/env_overrides.py explains."""

import asyncio
import shlex
from collections.abc import Iterator
from functools import partial

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.rights import variable_name
from daemon.health.excuses import failing_bystanders, needed_by_change, unprotected_databases
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import EnvOverride, Job
from daemon.model.releases.enclosure import Enclosure, TaskValues
from daemon.model.releases.encrypted_env import LAUNCH_VALUES_SINCE, EncryptedValue, value_problems
from daemon.model.releases.env_overrides import (
    AUTHORS_SINCE,
    OVERRIDES_MAX,
    WaitingEnv,
    changed_groups,
    check_name,
    edited,
    has_strangers,
    is_secret,
    unreached,
    with_overrides,
)
from daemon.model.releases.recipes import RECIPES_SINCE
from daemon.model.runs.job_kinds import is_parent
from daemon.model.security.variable import JOBS
from daemon.model.wording import some_names
from daemon.rpc.dispatch import Call, handles, require
from daemon.server.admission.value_guards import recipe_problems
from daemon.server.admission.value_ids import new_value_id, with_equal_values
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.endpoints.jobs.env_list import entries_of, require_group
from daemon.server.endpoints.jobs.releases import note_of
from daemon.server.queries import namespace_of
from daemon.server.submission import Purpose
from daemon.state.changes import JobRegistered
from daemon.state.commands import JobRegister, WaitingEnvPut
from daemon.state.job_index import JobKey
from daemon.state.job_versions import newest_stable
from daemon.state.state import State

_ID_CHARS_MAX = 128


class EnvEndpoints(Endpoints):
    """The handlers."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        #: each change builds on the one before it.
        self._changing = asyncio.Lock()

    @handles(api.ENV_CHANGE)
    async def change(self, request: api.EnvChangeRequest, call: Call) -> api.EnvChangeResponse:
        """Make a new version of the job, or store the values for its first one. Raises: EncampError."""
        context = self._context
        context.admit_new_work("the change")
        _check_request(request)
        await self._tokens.need_key()
        key = (namespace_of(request.namespace), request.job_id)
        async with self._changing:
            job = context.state.job(*key)
            before = context.state.env_overrides(*key)
            if job is not None:
                _require_changeable(context.state, job, request)
                # a value can change what a program does, so it takes all rights that the job itself takes
                self._admission.admit(Purpose.REGISTER, api.JobRegisterRequest(job=job), call)
            elif not (before or request.is_new_job):
                raise NotFound(f'no job is named "{request.job_id}"', is_unknown_job=True)
            _refuse_secrets(context.state, key, request)
            unproven = _unproven_names(context.state, job)
            just_unset = unproven - {override.name for override in before}
            _require_set(job, before, replace(request, unset=tuple(sorted(set(request.unset) - just_unset))))
            overrides, new_values = self._edit(key, before, request)
            sealed = tuple(self._values.seal(*key, *pair) for pair in new_values.items())
            if overrides == before:
                return api.EnvChangeResponse(
                    index=context.state.index,
                    job_exists=job is not None,
                    version=job.version if job is not None else 0,
                    is_unproven=not unproven.isdisjoint((*request.values, *request.unset)),
                )
            if job is not None:
                changed = self._with_values(job, overrides, new_values, request)
                return await self._register(job, changed, sealed, request, call)
            row = WaitingEnv(
                namespace=key[0],
                job_id=key[1],
                overrides=overrides,
                authors=_authors(context.state, key, call),
            )
            changes = await context.propose(
                WaitingEnvPut(time_ns=context.clock.now_ns(), row=row, values=sealed)
            )
            return api.EnvChangeResponse(index=changes.index, is_changed=True, job_exists=False)

    def _edit(
        self, key: JobKey, before: tuple[EnvOverride, ...], request: api.EnvChangeRequest
    ) -> tuple[tuple[EnvOverride, ...], dict[str, str]]:
        """The new overrides, and the values that the state lacks for them, by id. Raises: InvalidInput."""
        known_ids = {
            override.name: override.value_id for override in before if override.group == request.group
        }
        value_ids = {}
        new_values = {}
        for name, value in request.values.items():
            if name in known_ids and self._values.is_same(key, known_ids[name], value):
                value_ids[name] = known_ids[name]
            else:
                value_ids[name] = new_value_id(self._context)
                new_values[value_ids[name]] = value
        overrides = edited(before, request.group, value_ids, request.unset, self._context.state.feature_level)
        if len(overrides) > OVERRIDES_MAX:
            raise InvalidInput(f"`env set` keeps at most {OVERRIDES_MAX} values for a job")
        clear = []
        for override in overrides:
            if override.value_id in new_values:
                value = new_values[override.value_id]
            else:
                value = self._values.open(*key, override.value_id)
            clear.append(TaskValues(group="", task=override.group or key[1], values={override.name: value}))
        if problem := next(value_problems(Enclosure(tasks=tuple(clear))), ""):
            raise InvalidInput(problem)
        return overrides, new_values

    def _with_values(
        self,
        job: Job,
        overrides: tuple[EnvOverride, ...],
        new_values: dict[str, str],
        request: api.EnvChangeRequest,
    ) -> Job:
        """Raises: InvalidInput."""
        state, read_stored = self._context.state, self._values.reader(job, Enclosure())
        changed = with_overrides(job, overrides)
        _require_reached(changed, request)
        if state.feature_level < RECIPES_SINCE:
            return changed

        def read(value_id: str) -> str:
            return new_values[value_id] if value_id in new_values else read_stored(value_id)

        if problem := next(recipe_problems(state, changed, read), ""):
            raise InvalidInput(f"nothing was changed: {problem}")
        return with_equal_values(changed, state.job_versions(*job.key), read)

    async def _register(
        self,
        job: Job,
        changed: Job,
        sealed: tuple[EncryptedValue, ...],
        request: api.EnvChangeRequest,
        call: Call,
    ) -> api.EnvChangeResponse:
        context = self._context
        changed = replace(
            changed,
            submit_time_ns=context.clock.now_ns(),
            submitted_by=context.who(call),
            reverts_to=-1,
            is_undone_on_failure=job.stable or job.is_undone_on_failure or _may_succeed(context.state, job),
        )
        failing = failing_bystanders(context.state, job, changed, changed.submit_time_ns)
        needed = sorted(failing & needed_by_change(job, changed))
        excused = failing.difference(needed) | unprotected_databases(context.state, changed)
        changed = replace(changed, excused_groups=tuple(sorted(excused)))
        warnings = (*_superseding(context.state, job), *_warnings(changed, request))
        if needed:
            warnings += (
                f"a changed service depends on {some_names(needed)}, which must recover for this rollout to succeed",
            )
        evaluation = None if job.stop or is_parent(job) else context.evaluation(changed, Trigger.JOB_REGISTER)
        changes = await context.propose(
            JobRegister(
                time_ns=changed.submit_time_ns,
                job=changed,
                source=context.state.job_source(*job.key, job.version),
                values=sealed,
                evaluation=evaluation,
                enforce_index=job.job_modify_index,
                note=note_of(context.state, changed, None, context.name_of(call)),
            )
        )
        registered = changes.result_as(JobRegistered)
        return api.EnvChangeResponse(
            index=changes.index,
            is_changed=True,
            eval_id=registered.eval_id,
            eval_create_index=changes.index if registered.eval_id else 0,
            job_modify_index=registered.job_modify_index,
            version=registered.version,
            groups=changed_groups(job, changed),
            warnings=warnings,
            is_for_launches=is_parent(job) and not job.stop,
        )

    @handles(api.ENV_LIST)
    async def list_names(self, request: api.EnvListRequest, call: Call) -> api.EnvListResponse:
        """The encrypted variables of a job, without their values. Raises: NotFound."""
        state = self._context.state
        key = (namespace_of(request.namespace), request.job_id)
        entries = tuple(listed.entry for listed in entries_of(state, key, request.group))
        tasks = [task for version in state.versions_with_values(*key)[:1] for task in version.tasks]
        variables = {name for task in tasks for name in task.variables.ids}
        variables |= {override.name for override in state.env_overrides(*key)}
        return api.EnvListResponse(
            index=state.index,
            entries=entries,
            variables=tuple(sorted(variables)),
            env_files=tuple(sorted({file.path for task in tasks for file in task.variables.env_files})),
            job_exists=state.job(*key) is not None,
        )

    @handles(api.ENV_REVEAL)
    async def reveal(self, request: api.EnvRevealRequest, call: Call) -> api.EnvListResponse:
        """The same with the values, for whoever may read the variables of the job and of those groups."""
        state = self._context.state
        namespace = namespace_of(request.namespace)
        key = (namespace, request.job_id)
        job = state.job(*key)
        owner_id = job.value_owner_id if job is not None else request.job_id
        call.require("read-variables", variable_name(namespace, f"{JOBS}/{owner_id}"))
        read = partial(self._values.open, namespace, owner_id)
        entries = []
        for entry, value_of in entries_of(state, key, request.group):
            if entry.group:
                call.require("read-variables", variable_name(namespace, f"{JOBS}/{owner_id}/{entry.group}"))
            entries.append(replace(entry, value=value_of(read)))
        return api.EnvListResponse(index=state.index, entries=tuple(entries), job_exists=job is not None)


def _unproven_names(state: State, job: Job | None) -> set[str]:
    """The names whose values have changed since the job's last stable version."""
    if job is None or job.stop or is_parent(job):
        return set()
    stable = max((each.version for each in state.job_versions(*job.key) if each.stable), default=-1)
    records = state.releases(*job.key).records
    return {name for record in records if record.version > stable for name in record.values}


def _authors(state: State, key: JobKey, call: Call) -> tuple[str, ...]:
    """The job that waiting values are for is not known yet, so their authors' rights are checked when it comes."""
    row = state.table("waiting_env").get(key)
    earlier = row.authors if row is not None else ()
    if call.bearer is None or call.rights.is_management or state.feature_level < AUTHORS_SINCE:
        return earlier
    return tuple(dict.fromkeys((*earlier, call.bearer.id)))


def _may_succeed(state: State, job: Job) -> bool:
    """Whether it is a release under way that shows no fault so far. One that fails may lack further values."""
    deployment = state.latest_deployment(*job.key)
    if state.feature_level < RECIPES_SINCE or newest_stable(state.job_versions(*job.key)) is None:
        return False
    if job.stop or deployment is None or deployment.job_version != job.version or not deployment.active:
        return False
    allocs = (alloc for alloc in state.allocs_by_job(*job.key) if alloc.deployment_id == deployment.id)
    return not any(
        alloc.is_unhealthy or any(task.failed or task.restarts for task in alloc.task_states.values())
        for alloc in allocs
    )


def _require_reached(job: Job, request: api.EnvChangeRequest) -> None:
    """A database or another party's image must not get the application's keys. Raises: InvalidInput."""
    if (
        not request.group
        and has_strangers(job)
        and (names := sorted(request.values.keys() & set(unreached(job))))
    ):
        services = ", ".join(group.name for group in job.task_groups)
        raise InvalidInput(
            f'nothing was changed: no service of "{job.id}" refers to {some_names(names)}, and none has an env_file. '
            f"Name the one that needs it, as in {shlex.quote(job.id)}/SERVICE; there are {services}"
        )


def _refuse_secrets(state: State, key: JobKey, request: api.EnvChangeRequest) -> None:
    """The rollout would look like a rotation, and leave the old secret in use. Raises: InvalidInput."""
    for job in state.versions_with_values(*key)[:1]:
        if names := [name for name in request.names if is_secret(job, request.group, name)]:
            raise InvalidInput(
                f'nothing was changed: "{job.id}" has {some_names(names)} among its `secrets`, which `env set` '
                "does not change. Put the new content into the secret's file or variable, and deploy; change an "
                f"external one in the variable {JOBS}/{job.id}, with `encamp var`"
            )


def _check_request(request: api.EnvChangeRequest) -> None:
    """Raises: InvalidInput."""
    for text in (require(request.job_id, "a job id"), request.group):
        if len(text) > _ID_CHARS_MAX or not text.isprintable():
            raise InvalidInput(f"a job or group has a name of at most {_ID_CHARS_MAX} printable characters")
    for name in (*request.values, *request.unset):
        check_name(name)
    if both := request.values.keys() & set(request.unset):
        raise InvalidInput(f"{min(both)} cannot be both set and unset")


def _require_changeable(state: State, job: Job, request: api.EnvChangeRequest) -> None:
    """Raises: InvalidInput, NotFound, Conflict."""
    quoted = shlex.quote(job.id)
    if job.rehearsal is not None:
        raise InvalidInput(f'job "{job.id}" is the copy of a rehearsal, and cannot be changed')
    if job.parent_id:
        raise InvalidInput(
            f'job "{job.id}" is a launch, and has the values of its job; set them for that one'
        )
    if is_parent(job) and state.feature_level < LAUNCH_VALUES_SINCE:
        raise Conflict("a periodic or parameterized job cannot have values until all servers are upgraded")
    if (rollout := state.table("rollouts").get(job.key)) is not None and rollout.is_open:
        raise Conflict(f'job "{job.id}" is being deployed in its regions; try again when that has ended')
    if job.key in state.table("purges") or job.key in state.table("full_purges"):
        raise Conflict(f'job "{job.id}" is being purged; try again when it is gone')
    if not request.values:
        return
    require_group(job, request.group)
    is_unknown = job.is_project and job.env_file_tasks is None
    if is_unknown and not request.group and len(job.task_groups) > 1:
        raise Conflict(
            f'job "{job.id}" has not recorded which services have an env_file; run its Compose file once more, or '
            f"name a service, as in {quoted}/{job.task_groups[0].name}"
        )


def _require_set(job: Job | None, overrides: tuple[EnvOverride, ...], request: api.EnvChangeRequest) -> None:
    """Refuse to unset a name that would stay as it is. Raises: NotFound."""
    quoted = shlex.quote(request.job_id)
    for name in request.unset:
        groups = {override.group for override in overrides if override.name == name}
        if groups and (not request.group or request.group in groups):
            continue
        if "" in groups:
            advice = f"it is set for the whole job, so use `encamp env unset {quoted} {name}`"
        elif job is not None and any(
            name in (*task.env, *task.encrypted_env, *task.variables.ids) for task in job.tasks
        ):
            advice = f"it comes from the job's files, so remove it there, and deploy with -unset {name}"
        else:
            advice = f"`encamp env list {quoted}` lists the names"
        raise NotFound(f"`env set` has not set {name} there; {advice}")


def _superseding(state: State, job: Job) -> Iterator[str]:
    """It is not refused, because a release may be failing for lack of that value."""
    deployment = state.latest_deployment(*job.key)
    if deployment is not None and deployment.active and deployment.job_version == job.version:
        yield f"version {job.version} was still being deployed; this rollout takes its place, and includes its changes"


def _warnings(job: Job, request: api.EnvChangeRequest) -> Iterator[str]:
    for override in job.env_overrides:
        if not request.group and override.group and override.name in request.values:
            target = shlex.quote(f"{job.id}/{override.group}")
            yield (
                f"{override.group} keeps its own value of {override.name}; `encamp env unset {target} "
                f"{override.name}` removes that"
            )
