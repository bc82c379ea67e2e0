"""Routes for the daily work on a deployed job: rollbacks, one-off runs, images, and a purge with volumes.

All of them are only in encamp.
"""

import shlex
from typing import Any

from daemon.api import consequences, deployments, outdated
from daemon.api.jobs import JOB_GET, JOB_REGISTER, JOB_VERSIONS, JobRegisterResponse
from daemon.api.pins import IMAGE_CHECK
from daemon.api.rehearsals import REHEARSAL_LIST
from daemon.api.runs import RUN_ONCE, RUN_WITHDRAW, RunOnceResponse
from daemon.api.volumes import VOLUME_PLAN_PURGE, VOLUME_PURGE, VOLUME_PURGE_PROGRESS
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.route import route, serve
from daemon.model.errors import Conflict, DeadlineExceeded, Unavailable
from daemon.model.suggestions import in_namespace
from daemon.nomad_json.write import to_nomad
lazy from daemon.state.job_versions import version_to_start

serve(REHEARSAL_LIST, summary="The rehearsals of the namespace's jobs, or of the job `job_id`.")
serve(
    VOLUME_PURGE,
    summary="Begin to delete a job with its values and volumes, as the plan `PlanID` lists them.",
    answer=None,
)
serve(
    VOLUME_PURGE_PROGRESS, summary="That purge has succeeded when it has neither `WaitsFor` nor `Failures`."
)
serve(RUN_WITHDRAW, summary="Stop a one-off run, and remove it.", answer=None)
serve(
    deployments.JOB_REVERT_WITH_DATA,
    summary="Begin to restore the volumes of a job, which then returns to `JobVersion`.",
    answer=None,
)


@route(JOB_GET, "GET /v1/encamp/job/{id}/schedules")
async def schedules(exchange: Exchange) -> dict[str, Any]:
    """The next run and the last runs of each group with a schedule."""
    answer = await exchange.ask(JOB_GET, **exchange.path)
    return {"Schedules": answer.schedules}


@route(RUN_ONCE)
async def run_once(exchange: Exchange) -> RunOnceResponse:
    """Run a `Command`, or the words of a `CommandLine`, in a new instance of a `Group`. Without `Detach`, the run
    waits for a client at the route `attach` of its allocation."""
    fields = exchange.given("CommandLine")
    if line := exchange.member("CommandLine", str):
        try:
            fields["command"] = tuple(shlex.split(line))
        except ValueError as error:
            raise HttpError(400, f"the command cannot be split into words: {str(error).lower()}") from None
    return await exchange.ask(RUN_ONCE, **fields)


@route(deployments.JOB_REVERT, "PUT /v1/encamp/job/{id}/start")
async def start(exchange: Exchange) -> JobRegisterResponse:
    """Start a stopped job again, as `encamp job start` does."""
    versions = (await exchange.look_up(JOB_VERSIONS, **exchange.path)).versions
    job = versions[0]
    version = version_to_start(versions)
    return await exchange.ask(
        deployments.JOB_REVERT, job_id=job.id, job_version=version, enforce_prior_version=job.version
    )


@route(JOB_REGISTER, "PUT /v1/encamp/job/{id}/run-again")
async def run_again(exchange: Exchange) -> JobRegisterResponse:
    """Submit the stored job, if it still has the `JobModifyIndex`. That tries its failed deployment again.

    A client cannot do that with the job's JSON, which lacks some fields.
    """
    job = (await exchange.look_up(JOB_GET, **exchange.path)).job
    index = exchange.member("JobModifyIndex", int) or job.job_modify_index
    return await exchange.ask(JOB_REGISTER, job=job, enforce_index=True, job_modify_index=index)


@route(deployments.JOB_ROLLBACK_PLAN)
async def rollback_plan(exchange: Exchange) -> dict[str, Any]:
    """The version to which `encamp rollback` would return, with `Diff` and `Warnings`; `with_data` as its option."""
    with_data = exchange.flag("with_data")
    plan = await exchange.ask(deployments.JOB_ROLLBACK_PLAN, with_data=with_data, **exchange.path)
    warnings = consequences.rollback_warnings(plan, with_data=with_data)
    return {**to_nomad(plan), "Warnings": list(warnings)}


@route(deployments.JOB_REVERT_PLAN)
async def revert_plan(exchange: Exchange) -> dict[str, Any]:
    """What a revert to `job_version` would change, as `Diff` and `Warnings`."""
    plan = await exchange.ask(deployments.JOB_REVERT_PLAN, **exchange.given())
    return {**to_nomad(plan), "Warnings": list(consequences.rollback_warnings(plan, with_data=False))}


@route(deployments.JOB_PLAN_DATA_REVERT)
async def data_revert_plan(exchange: Exchange) -> dict[str, Any]:
    """The backup to which the volumes of a job would return with the version `job_version`."""
    plan = await exchange.ask(deployments.JOB_PLAN_DATA_REVERT, **exchange.given())
    return {**to_nomad(plan), "Warnings": [*consequences.data_warnings(plan), *plan.warnings]}


@route(VOLUME_PLAN_PURGE)
async def purge_plan(exchange: Exchange) -> dict[str, Any]:
    """The `Steps` of `encamp job stop -purge -volumes`, the `Values` and `VolumeIDs` to delete, and the `PlanID`."""
    plan = await exchange.ask(VOLUME_PLAN_PURGE, **exchange.path)
    if obstacle := consequences.purge_obstacle(plan):
        raise Conflict(obstacle)
    return {
        "Steps": list(consequences.purge_steps(exchange.path["id"], plan)),
        "PlanID": plan.id,
        "HasResults": plan.has_results,
        "Values": list(plan.values),
        "VolumeIDs": [row.volume.id for row in plan.volumes if not row.why_kept],
    }


@route(IMAGE_CHECK)
async def outdated_images(exchange: Exchange) -> dict[str, Any]:
    """What their registries say about the `Images` of a job, as in `encamp job outdated`."""
    job = (await exchange.look_up(JOB_GET, **exchange.path)).job
    statuses = []
    for group_name, task in outdated.tasks_to_check(job):
        request = exchange.request(IMAGE_CHECK, id=job.id, group=group_name, task=task.name)
        try:
            answer = await exchange.client.call(IMAGE_CHECK, request, timeout_s=outdated.CHECK_S)
        except (Unavailable, DeadlineExceeded) as error:
            answer = outdated.unanswered(error)
        statuses.append(outdated.image_status(job, task, answer))
    advice = [in_namespace(text, job.namespace) for text in outdated.advice_for(statuses)]
    return {"Images": statuses, "Advice": advice}
