"""Routes that take a job: parse, validate, plan and register."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from msgspec.structs import replace

from daemon.api import jobs as api
from daemon.http.errors import HttpError
from daemon.http.exchange import Exchange
from daemon.http.route import route
from daemon.http.routes.jobs import registered
from daemon.jobspec.parse import parse_job
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.releases.encrypted_env import with_enclosed
from daemon.nomad_json.job_input import knows_own_fields, read_job
from daemon.nomad_json.parsed_job import parsed_json
from daemon.nomad_json.read import member
from daemon.nomad_json.write import time_text, to_nomad

#: job files and large jobs that are parsed at once; others wait.
_PARSING = asyncio.Semaphore(2)


@route(api.JOB_PARSE)
async def parse(exchange: Exchange) -> dict[str, Any]:
    """Translate a job file (`JobHCL`, with `Variables`) into JSON; `Canonicalize` fills in the defaults."""
    exchange.require_body()
    text, variables = exchange.member("JobHCL", str), exchange.member("Variables", str)
    await exchange.look_up(api.JOB_PARSE)
    if not text:
        raise HttpError(400, "Job spec is empty")
    var_files = [("variables.hcl", variables)] if variables else []
    async with _PARSING:
        found = await asyncio.to_thread(
            parse_job, text, filename="input.hcl", var_files=var_files, allow_files=False
        )
    if found.job is None or found.fields is None:
        raise HttpError(400, "Failed to parse job: " + "\n".join(map(str, found.errors)))
    return parsed_json(found.job, found.fields, with_defaults=bool(exchange.member("Canonicalize", bool)))


@route(api.JOB_VALIDATE)
async def validate(exchange: Exchange) -> dict[str, Any]:
    """Check a job as registering it would. The status is 200 for an invalid job, too."""
    try:
        answer = await exchange.ask(api.JOB_VALIDATE, **await _submitted(exchange, needs_id=False))
        problems, warnings = answer.validation_errors, answer.warnings
    except InvalidInput as error:
        problems, warnings = error.details.get("problems", [error.message]), ()
    return {
        "DriverConfigValidated": True,
        "ValidationErrors": problems or None,
        "Error": _listed(problems, "error"),
        "Warnings": _listed(warnings, "warning"),
    }


@route(api.JOB_PLAN)
async def plan(exchange: Exchange) -> dict[str, Any]:
    """What registering a job would change, and what the scheduler would do."""
    with _as_nomad():
        fields = await _submitted(exchange, exchange.path["job.id"], "Job ID does not match")
        answer = await exchange.ask(api.JOB_PLAN, **fields, diff=bool(exchange.member("Diff", bool)))
    failed = {
        name: to_nomad(metric) | {"NodePool": answer.node_pool}
        for name, metric in answer.failed_tg_allocs.items()
    }
    return {
        "Annotations": {"DesiredTGUpdates": answer.annotations, "PreemptedAllocs": None},
        "Diff": answer.diff,
        "FailedTGAllocs": failed or None,
        "Explanations": answer.explanations or None,
        "CreatedEvals": None,
        "Index": answer.job_modify_index,
        "JobModifyIndex": answer.job_modify_index,
        "NextPeriodicLaunch": time_text(answer.next_periodic_launch_ns),
        "Warnings": _listed([*exchange.warnings, *answer.warnings], "warning"),
        **({"Outlook": answer.outlook} if answer.outlook else {}),
    }


@route(api.JOB_REGISTER)
@route(api.JOB_REGISTER, "PUT /v1/job/{job.id}")
async def register(exchange: Exchange) -> dict[str, Any]:
    """Create or change a job. `EncryptedEnv` has values for the names in its tasks' `encrypted_env`."""
    with _as_nomad():
        fields = await _submitted(exchange, exchange.path.get("job.id", ""), "Job ID does not match name")
        fields["job"] = with_enclosed(fields["job"], exchange.member("EncryptedEnv", dict[str, str]) or {})
        answer = await exchange.ask(api.JOB_REGISTER, **exchange.given("Job", "EncryptedEnv") | fields)
    return registered(answer) | {"Warnings": _listed([*exchange.warnings, *answer.warnings], "warning")}


async def _submitted(
    exchange: Exchange, id_: str = "", mismatch: str = "", *, needs_id: bool = True
) -> dict[str, Any]:
    """The fields of a request with the body's job. The query overrides the body, and that overrides the job."""
    data = member(exchange.require_body(), "Job")
    if not isinstance(data, dict):
        raise HttpError(400, "Job must be specified")
    if needs_id and not member(data, "ID"):
        raise HttpError(400, "Job ID hasn't been provided")
    if id_ and member(data, "ID") != id_:
        raise HttpError(400, mismatch)
    if exchange.is_checked:
        # a large job takes seconds
        async with _PARSING:
            job = await asyncio.to_thread(read_job, data, exchange.warnings)
    else:
        job = read_job(data, exchange.warnings)
    region = exchange.query.get("region") or exchange.member("Region", str) or job.region
    return {
        "job": replace(job, region=region or "global"),
        "region": region,
        "namespace": exchange.query.get("namespace") or exchange.member("Namespace", str) or "",
        "is_spelled_out": True,
        "keep_own_fields": not knows_own_fields(data),
    }


@contextmanager
def _as_nomad() -> Iterator[None]:
    """Nomad answers 500 for a job that it refuses, and its clients expect that."""
    try:
        yield
    except InvalidInput as error:
        if "problems" not in error.details:
            raise
        raise HttpError(500, _listed(error.details["problems"], "error"), cause=error.code) from error
    except Conflict as error:
        raise HttpError(500, error.message, cause=error.code) from error


def _listed(lines: Sequence[str], kind: str) -> str:
    if not lines:
        return ""
    title = f"{len(lines)} {kind}{'s' if len(lines) > 1 else ''}{' occurred' if kind == 'error' else ''}:"
    return "\n".join([title, *(f"\t* {line}" for line in lines)]) + "\n"
