"""Jobs that exist: lists, versions, scaling, launches, and stopping."""

from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from daemon.api import deployments, jobs
from daemon.api.allocs import ALLOC_LIST
from daemon.api.base import Answer
from daemon.api.job_list import JOB_LIST, JobStub, WholeJobStub
from daemon.api.launches import JOB_LAUNCHES
from daemon.api.operation import Operation
from daemon.http.bodies import read_body
from daemon.http.encoded import EncodedCache
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.listing import in_turns, listed
from daemon.http.route import route, serve
from daemon.jobspec.diff import diff_jobs
from daemon.model.base import to_plain
from daemon.model.errors import NotFound
from daemon.model.job import Job
from daemon.model.releases.deployment import Deployment
from daemon.nomad_json.jobs import job_of, summary_json
from daemon.nomad_json.read import member
from daemon.nomad_json.write import to_nomad

_STUBS = EncodedCache()

_NO_JOB = "job not found"
#: more than the servers accept, so that they word the refusal.
_PAYLOAD_BYTES_MAX = 2**20


def registered(answer: Answer) -> dict[str, Any]:
    """The answer to any write that may create an evaluation."""
    return {"JobModifyIndex": 0, **to_plain(answer), "Warnings": ""}


@route(JOB_LIST)
async def job_list(exchange: Exchange) -> list[JobStub]:
    """The jobs, also launched ones; `meta=true` adds their `Meta`. A `filter` sees the whole job."""
    return await listed_jobs(exchange, JOB_LIST)


async def listed_jobs(exchange: Exchange, operation: Operation[Any, Any], **fields: Any) -> list[Any]:
    """A list of jobs, which asks for whole jobs only if it needs them."""
    if exchange.flag("meta") or exchange.query.get("filter"):
        return await listed(exchange, operation, "whole", view=job_of, children=True, whole=True, **fields)
    stubs = await listed(exchange, operation, "jobs", children=True, **fields)
    # launches come and go, and would fill the cache
    return await in_turns(
        stubs,
        lambda stub: _STUBS.encode(stub) if stub.parent_id else _STUBS.json((stub.namespace, stub.id), stub),
    )


@route(jobs.JOB_GET, missing=_NO_JOB)
async def one_job(exchange: Exchange) -> Job:
    """One job."""
    job = (await exchange.ask(jobs.JOB_GET, **exchange.given())).job
    if job.dispatched:
        # Nomad shows the block of the parent, which encamp does not copy
        with suppress(NotFound):
            parent = (await exchange.look_up(jobs.JOB_GET, id=job.parent_id)).job
            return replace(job, parameterized_job=parent.parameterized_job)
    return job


serve(
    jobs.JOB_WHY,
    summary="Why a job does not run as it should, in plain words. Only in encamp.",
    missing=_NO_JOB,
)


@route(jobs.JOB_SUMMARY, missing=_NO_JOB)
async def summary(exchange: Exchange) -> dict[str, Any]:
    """How many allocations of each group, and how many launched jobs, are in which state."""
    answer = await exchange.ask(jobs.JOB_SUMMARY, **exchange.given())
    return summary_json(answer.job, answer.summary, answer.children, answer.index)


@route(jobs.JOB_DEREGISTER)
async def stop(exchange: Exchange) -> dict[str, Any]:
    """Stop a job; `purge=true` also removes it. An unknown job is no error."""
    answer = await exchange.ask(jobs.JOB_DEREGISTER, **exchange.given())
    return registered(answer) | {"VolumeEvalID": "", "VolumeEvalIndex": 0}


@route(jobs.JOB_EVALUATE, missing=_NO_JOB)
async def evaluate(exchange: Exchange) -> dict[str, Any]:
    """Evaluate a job again; `EvalOptions.ForceReschedule` replaces failed allocations now."""
    _same_job(exchange, exchange.path["id"])
    force = member(member(exchange.body, "EvalOptions"), "ForceReschedule") is True
    return registered(await exchange.ask(jobs.JOB_EVALUATE, id=exchange.path["id"], force_reschedule=force))


def _same_job(exchange: Exchange, id_: str) -> None:
    if exchange.member("JobID", str) not in (None, "", id_):
        raise HttpError(400, "Job ID does not match")


# ---- versions ----


@route(jobs.JOB_VERSIONS, missing="job versions not found")
async def versions(exchange: Exchange) -> dict[str, Any]:
    """The versions of a job, newest first; with `diffs=true` what each changed, or how it differs from one version."""
    answer = await exchange.ask(jobs.JOB_VERSIONS, **exchange.given())
    diffs, tag = answer.diffs, exchange.query.get("diff_tag")
    if tag or exchange.query.get("diff_version"):
        tagged = {job.version_tag.name: job.version for job in answer.versions if job.version_tag}
        wanted = tagged.get(tag) if tag else exchange.number("diff_version")
        base = next((job for job in answer.versions if job.version == wanted), None)
        if base is None:
            raise HttpError(404, f"tag {tag!r} not found" if tag else f"version {wanted} not found")
        diffs = tuple(diff_jobs(base, job) for job in answer.versions)
    return {
        **exchange.query_meta(),
        "Versions": answer.versions,
        "Diffs": diffs or None if exchange.flag("diffs") else None,
        "Index": answer.index,
    }


@route(jobs.JOB_SOURCE, missing="job source not found")
async def submission(exchange: Exchange) -> dict[str, Any]:
    """The job file of a `version`, or of the newest one before it that was submitted with its file."""
    if not exchange.query.get("version"):
        raise HttpError(400, "the parameter version is missing")
    id_, wanted = exchange.path["id"], exchange.number("version")
    kept = {job.version: job for job in (await exchange.look_up(jobs.JOB_VERSIONS, id=id_)).versions}
    for version in (each for each in kept if wanted in kept and each <= wanted):
        try:
            answer = await exchange.ask(jobs.JOB_SOURCE, id=id_, version=version)
        except NotFound:
            continue
        job = kept[wanted]
        of_job = {
            "Namespace": job.namespace,
            "JobID": id_,
            "Version": wanted,
            "JobModifyIndex": job.job_modify_index,
        }
        return {**to_nomad(answer.submission), **of_job}
    raise NotFound(f"version {wanted} of job {id_!r} is not kept, or was submitted without its file")


@route(deployments.JOB_REVERT)
async def revert(exchange: Exchange) -> dict[str, Any]:
    """Register an earlier version of a job again."""
    _same_job(exchange, exchange.path["job_id"])
    fields = {"job_version": 0} | exchange.given("ConsulToken", "VaultToken")
    exchange.require_body()
    answer = await exchange.ask(deployments.JOB_REVERT, **fields)
    # Nomad sends the headers of a read here, with their zero values
    exchange.headers |= {"X-Nomad-KnownLeader": "false", "X-Nomad-LastContact": "0"}
    return registered(answer)


@route(deployments.JOB_STABLE)
async def stable(exchange: Exchange) -> dict[str, Any]:
    """Mark a version of a job as stable, or as not stable."""
    _same_job(exchange, exchange.path["job_id"])
    exchange.require_body()
    answer = await exchange.ask(
        deployments.JOB_STABLE, **{"job_version": 0, "stable": False} | exchange.given()
    )
    return {"Index": answer.index, "JobModifyIndex": answer.index}


@route(deployments.JOB_TAG, missing=_NO_JOB)
async def tag_version(exchange: Exchange) -> dict[str, Any]:
    """Name a version of a job; without `Version`, the latest."""
    fields = exchange.given("Latest") | {"unset": False}
    if exchange.member("Latest", bool):
        fields["version"] = None
    answer = await exchange.ask(deployments.JOB_TAG, **fields)
    return registered(answer) | (to_nomad(answer.tag) or {})


@route(deployments.JOB_TAG, "DELETE /v1/job/{job_id}/versions/{name}/tag")
async def untag_version(exchange: Exchange) -> dict[str, Any]:
    """Remove the name of a version."""
    answer = await exchange.ask(deployments.JOB_TAG, **exchange.path, unset=True)
    return registered(answer) | {"Name": "", "Description": "", "TaggedTime": 0}


# ---- scaling and launches ----


@route(jobs.JOB_SCALE_STATUS, missing=_NO_JOB)
async def scale_status(exchange: Exchange) -> dict[str, Any]:
    """The counts of a job's groups, and their scaling events."""
    answer = await exchange.ask(jobs.JOB_SCALE_STATUS, **exchange.given())
    groups = {
        name: to_nomad(answer.groups.get(name, jobs.GroupScale()))
        | {"Desired": count, "Events": answer.events.get(name) or None}
        for name, count in answer.counts.items()
    }
    return {
        "JobID": answer.job_id,
        "Namespace": answer.namespace,
        "JobCreateIndex": answer.job_create_index,
        "JobModifyIndex": answer.job_modify_index,
        "JobStopped": answer.job_stopped,
        "TaskGroups": groups,
    }


@route(jobs.JOB_SCALE, missing=_NO_JOB)
async def scale(exchange: Exchange) -> dict[str, Any]:
    """Change the `Count` of the group `Target.Group`, or only record a message about it."""
    exchange.require_body()
    target = exchange.member("Target", dict[str, str]) or {}
    if target.get("Job", "") not in ("", exchange.path["job_id"]):
        raise HttpError(400, "job ID in payload did not match URL")
    meta = exchange.member("Meta", dict[str, Any]) or {}
    fields = exchange.given("Target", "Meta") | {
        "group": target.get("Group", ""),
        "meta": {key: each for key, each in meta.items() if isinstance(each, str)},
        "data": {key: each for key, each in meta.items() if not isinstance(each, str)},
    }
    return registered(await exchange.ask(jobs.JOB_SCALE, **fields))


@route(jobs.JOB_DISPATCH)
async def dispatch(exchange: Exchange) -> jobs.JobDispatchResponse:
    """Launch a parameterized job; a repeated `idempotency_token` gets the first launch."""
    _same_job(exchange, exchange.path["job_id"])
    return await _dispatch(exchange, exchange.given())


@route(jobs.JOB_DISPATCH, "PUT /v1/job/{job_id}/dispatch/payload", is_raw=True)
async def dispatch_payload(exchange: Exchange) -> jobs.JobDispatchResponse:
    """Like `dispatch`, with the body as the payload."""
    payload = await read_body(exchange, _PAYLOAD_BYTES_MAX)
    return await _dispatch(exchange, exchange.given() | {"payload": payload})


async def _dispatch(exchange: Exchange, fields: dict[str, Any]) -> jobs.JobDispatchResponse:
    answer = await exchange.ask(jobs.JOB_DISPATCH, **fields)
    # clients would wait for the evaluation, which may have been collected long ago
    return replace(answer, eval_id="", eval_create_index=0) if answer.existing else answer


serve(jobs.PERIODIC_FORCE, summary="Launch a periodic job now.")


# ---- the list of Nomad's web page ----


@route(JOB_LIST, "GET /v1/jobs/statuses")
@route(JOB_LIST, "PUT /v1/jobs/statuses")
async def statuses(exchange: Exchange) -> list[dict[str, Any]]:
    """Jobs with the states of their allocations and their latest deployment; `Jobs` in the body selects some."""
    asked = exchange.member("Jobs", list[dict[str, str]]) or []
    wanted = {(each.get("Namespace") or "default", each.get("ID")) for each in asked}
    children = (
        bool(wanted) or exchange.flag("include_children") or bool(exchange.member("IncludeChildren", bool))
    )
    scope = {"namespace": "*"} if wanted else {}
    stubs = await listed(exchange, JOB_LIST, "whole", view=job_of, children=children, whole=True, **scope)
    return [
        await _status(exchange, stub) for stub in stubs if not wanted or (stub.namespace, stub.id) in wanted
    ]


async def _status(exchange: Exchange, stub: WholeJobStub) -> dict[str, Any]:
    job = job_of(stub)
    allocs = (await exchange.look_up(ALLOC_LIST, namespace=stub.namespace, job=stub.id)).allocations
    latest = await exchange.look_up(deployments.JOB_LATEST_DEPLOYMENT, namespace=stub.namespace, id=stub.id)
    counts = to_nomad(stub.children) or {}
    found: dict[str, Any] = to_nomad(stub)
    return found | {
        "Allocs": [
            {
                "ID": each.id,
                "Group": each.task_group,
                "ClientStatus": each.client_status,
                "NodeID": each.node_id,
            }
            | {
                "JobVersion": each.job_version,
                "FollowupEvalID": each.followup_eval_id,
                "HasPausedTask": False,
            }
            | {"DeploymentStatus": each.deployment_status or {"Canary": False, "Healthy": None}}
            for each in allocs
        ]
        or None,
        "ChildStatuses": [status.lower() for status, count in counts.items() for _ in range(count)] or None,
        "GroupCountSum": sum(group.count for group in job.task_groups),
        "IsPack": "pack.name" in job.meta,
        "LatestDeployment": _deployment_status(latest.deployment) if latest.deployment else None,
    }


def _deployment_status(deployment: Deployment) -> dict[str, Any]:
    with_canaries = [group for group in deployment.task_groups.values() if group.desired_canaries]
    return {
        "ID": deployment.id,
        "IsActive": deployment.active,
        "JobVersion": deployment.job_version,
        "Status": deployment.status,
        "StatusDescription": deployment.status_description,
        "AllAutoPromote": bool(with_canaries) and all(group.auto_promote for group in with_canaries),
        "RequiresPromotion": deployment.active and any(not group.promoted for group in with_canaries),
    }


serve(
    JOB_LAUNCHES,
    summary="The launches of a job, all or those with an `outcome`, and their counts. Only in encamp.",
    missing=_NO_JOB,
)
