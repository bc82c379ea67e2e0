"""Reads the job of a request, with the schema that reads job files. Pure.

Theory: the schema reports a problem at a place in a text. Here each value's place is its number in a list of paths, so
a message names the field, and no text is parsed twice. The rules of a whole job are the servers' to check.
"""

from typing import Any

from msgspec.structs import replace

from daemon.jobspec.apijson import body_of_api_job
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError
from daemon.jobspec.schema.job_builder import build_job
from daemon.jobspec.schema.reader import Reader
from daemon.jobspec.schema.tables import JOB
from daemon.jobspec.source import Range, Source
from daemon.model.errors import InvalidInput
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import MigrateStrategy
from daemon.nomad_json.read import member

#: the servers know these of a launched job; a client sends them back as it has read them.
_OF_LAUNCHES = ("parentid", "dispatched", "payload", "dispatchidempotencytoken")
_MESSAGES_MAX = 20


def read_job(data: dict[str, Any], warnings: list[str]) -> Job:
    """The job. Its region and node pool are "" if it names none. Raises: InvalidInput with the `problems`."""
    dropped = (*_OF_LAUNCHES, "parameterizedjob") if member(data, "Dispatched") is True else _OF_LAUNCHES
    data = {
        key: each for key, each in data.items() if key.lower() not in dropped and not _is_summary(key, each)
    }
    places, unknown, reader = _Places(), list[Diagnostic](), Reader(api=True)
    try:
        [block] = body_of_api_job(places.value({"Job": data}, ""), unknown).blocks
    except DiagnosticError as error:
        raise _refusal(list(map(places.words, error.diagnostics))) from None
    fields = reader.block(JOB, block, ())
    job = build_job(fields, reader)
    if problems := [places.words(each) for each in reader.found if each.is_error]:
        raise _refusal(problems)
    warnings += [places.words(each) for each in (*unknown, *reader.found)[:_MESSAGES_MAX]]
    return replace(
        job,
        region=fields.values.get("region", ""),
        node_pool=fields.values.get("node_pool", ""),
        stop=member(data, "Stop") is True,
        task_groups=tuple(map(_without_inherited, job.task_groups)),
    )


def knows_own_fields(data: dict[str, Any]) -> bool:
    """Whether the client has kept the fields that only encamp has. Go clients drop what they do not know."""
    return any(key.lower() == "maxrunning" for key in data)


def _is_summary(key: str, value: Any) -> bool:
    """A stored job's `Update` only repeats two values of its groups."""
    return (
        key.lower() == "update"
        and member(value, "HealthCheck") == ""
        and member(value, "HealthyDeadline") == 0
    )


def _without_inherited(group: TaskGroup) -> TaskGroup:
    """Nomad's JSON spells out what a stored job leaves open. Sending a job back must not change it."""
    tasks = tuple(
        replace(task, restart_policy=None) if task.restart_policy == group.restart_policy else task
        for task in group.tasks
    )
    return replace(group, tasks=tasks, migrate=None if group.migrate == MigrateStrategy() else group.migrate)


def _refusal(problems: list[str]) -> InvalidInput:
    return InvalidInput("; ".join(problems[:_MESSAGES_MAX]), problems=problems[:_MESSAGES_MAX])


class _Places:
    def __init__(self) -> None:
        self._source = Source("request", "")
        self._paths: list[str] = []

    def value(self, data: Any, path: str) -> Value:
        place = Range(self._source, len(self._paths), len(self._paths))
        self._paths.append(path)
        if type(data) is list:
            return Value([self.value(each, f"{path}[{at}]") for at, each in enumerate(data)], place)
        if type(data) is not dict:
            return Value(data, place)
        members = {key: self.value(each, f"{path}.{key[:64]}") for key, each in data.items()}
        return Value(members, place, {key: each.range for key, each in members.items()})

    def words(self, found: Diagnostic) -> str:
        path = self._paths[found.range.start].lstrip(".") if found.range is not None else ""
        text = "; ".join(filter(None, (found.summary, found.detail, found.suggestion)))
        return f"{path}: {text}" if path else text
