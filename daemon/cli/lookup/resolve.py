"""Finds the object that a user typed, by its exact id or a unique prefix of at least two characters.

All functions raise NotFound when nothing matches, and InvalidInput with the candidates when several objects match.
Each function imports only the messages that it needs, so that commands start faster.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
lazy import difflib

from daemon.cli.connection.session import Session
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
lazy from daemon.api.allocs import EVAL_LIST
lazy from daemon.api.deployments import DEPLOYMENT_LIST
lazy from daemon.api.job_list import JOB_LIST, JobStub
lazy from daemon.api.jobs import JOB_GET
lazy from daemon.api.node_list import NodeStub
lazy from daemon.cli.terminal.text import render, table
lazy from daemon.model.alloc import Allocation
lazy from daemon.model.enums import NodeStatus
lazy from daemon.model.releases.deployment import Deployment
lazy from daemon.model.wording import some_names

_SHOWN = 20
_LOOKED_AT = 1000
_UUID_CHARS = 36
#: the web UI's URLs have a group after the namespace.
_QUALIFIED = re.compile(r"(?P<name>.+)@(?P<namespace>[a-zA-Z0-9-]{1,128})(?P<group>/[^@]+)?")


def pick[T](typed: str, found: Sequence[T], columns: Mapping[str, str], noun: str, lister: str) -> T:
    """The candidate that the user means. `columns`: heading -> field, with the id first. Pure."""
    cells = [[str(getattr(each, field)) for field in columns.values()] for each in found]
    exact = [each for each, row in zip(found, cells, strict=True) if row[0] == typed]
    if len(exact) == 1:
        return exact[0]
    if not found:
        raise NotFound(f'no {noun} has the id or prefix "{typed}"; `{lister}` lists them')
    if len(found) > 1:
        rows = render(table(list(columns), cells[:_SHOWN]))
        more = [f"... and {len(found) - _SHOWN} more"] if len(found) > _SHOWN else []
        listed = "\n".join([*rows, *more])
        if not any(row[0].startswith(typed) for row in cells):
            raise InvalidInput(f'{len(found)} {noun}s are named "{typed}"; give the id:\n{listed}')
        raise InvalidInput(f'"{typed}" is the prefix of {len(found)} {noun}s; use a longer prefix:\n{listed}')
    return found[0]


def check_prefix(typed: str, noun: str) -> None:
    """Refuse a prefix that is too short."""
    if len(typed) < 2:
        raise InvalidInput(f'"{typed}" is too short: give at least 2 characters of the {noun} id')


def in_namespace(session: Session, typed: str) -> tuple[Session, str]:
    """For `web@shop`: a session in the namespace shop, and `web`. A job with an @ in its own id comes first."""
    qualified = _QUALIFIED.fullmatch(typed)
    if qualified is None:
        return session, typed
    with suppress(NotFound, PermissionDenied):
        if jobs_with_prefix(session, f"{qualified['name']}@{qualified['namespace']}"):
            return session, typed
    session.settings.note_namespace(qualified["namespace"])
    return session.within(qualified["namespace"]), qualified["name"] + (qualified["group"] or "")


def job(session: Session, typed: str) -> JobStub:
    """The job with that id, or the only one whose id begins with it. Launched jobs count only if no other matches."""
    session, typed = in_namespace(session, typed)
    stubs = jobs_with_prefix(session, typed)
    if not stubs:
        raise _no_job(session, typed)
    columns = {"ID": "id", "Type": "type", "Status": "status", "Namespace": "namespace"}
    stub = only_exact(session, typed, stubs) or pick(typed, stubs, columns, "job", "encamp job status")
    session.settings.note_namespace(stub.namespace)
    return stub


def exact_job(session: Session, typed: str, what: str) -> tuple[Session, JobStub]:
    """A job by its whole name, and the session for its namespace. `what` takes no prefix. Raises: NotFound."""
    session, job_id = in_namespace(session, typed)
    stub = job(session, job_id)
    if stub.id != job_id:
        raise NotFound(f'no job has the id "{job_id}", and {what} takes no prefix. Did you mean "{stub.id}"?')
    return session, stub


def only_exact(session: Session, job_id: str, stubs: Sequence[JobStub]) -> JobStub | None:
    """The one of these jobs that has exactly this id. Raises: InvalidInput if several namespaces have it."""
    exact = [stub for stub in stubs if stub.id == job_id]
    if len(exact) > 1:
        names = " or ".join(f"{job_id}@{stub.namespace}" for stub in exact)
        raise InvalidInput(f'job "{job_id}" exists in several namespaces; write {names}')
    if not exact:
        return None
    session.settings.note_namespace(exact[0].namespace)
    return exact[0]


def jobs_with_prefix(session: Session, prefix: str) -> list[JobStub]:
    """Launches only if no other job matches. A caller who may not list jobs gets only the one with exactly this id."""
    try:
        stubs = session.jobs(prefix=prefix)
    except PermissionDenied:
        return _unlisted_job(session, prefix)
    return stubs or session.jobs(prefix=prefix, children=True)


def _unlisted_job(session: Session, job_id: str) -> list[JobStub]:
    """The stub has only what the job itself says."""
    try:
        stored = session.call(JOB_GET, id=job_id).job
    except NotFound:
        return []
    names = ("id", "name", "namespace", "type", "priority", "status", "stop", "version", "create_index")
    return [JobStub(**{name: getattr(stored, name) for name in names})]


def _no_job(session: Session, typed: str) -> NotFound:
    """The error suggests jobs with a similar id, from the first page of jobs."""
    try:
        listed = session.call(JOB_LIST, per_page=_LOOKED_AT, namespace=session.settings.namespace).jobs
    except PermissionDenied:
        return NotFound(f'no job has the id "{typed}"; a prefix needs the capability list-jobs')
    known = {stub.id for stub in listed}
    problem = f'no job has the id or prefix "{typed}"'
    if (job_id := typed.rpartition("/")[0]) in known:
        return NotFound(f'{problem}; this command takes a whole job, such as "{job_id}", and no group')
    if groups := [f"{stub.id}/{typed}" for stub in listed if typed in stub.job_summary]:
        return NotFound(f"{problem}; a group or service is written with its job: {some_names(groups)}")
    if near := difflib.get_close_matches(typed, sorted(known), n=2):
        names = " or ".join(f'"{name}"' for name in near)
        return NotFound(f"{problem}. Did you mean {names}?")
    return NotFound(f"{problem}; `encamp job status` lists them")


def allocation(session: Session, typed: str) -> Allocation:
    """The allocation with that id or prefix, without its metrics."""
    check_prefix(typed, "allocation")
    found = session.allocations(prefix=typed)
    columns = {"ID": "id", "Job": "job_id", "Task Group": "task_group", "Status": "client_status"}
    alloc = pick(typed, found, columns, "allocation", "encamp job status JOB")
    session.settings.note_namespace(alloc.namespace)
    return alloc


def eval_id(session: Session, typed: str) -> str:
    """The full id of the evaluation with that id or prefix."""
    if len(typed) == _UUID_CHARS:
        return typed
    check_prefix(typed, "evaluation")
    found = [each for page in session.pages(EVAL_LIST, prefix=typed) for each in page.evaluations]
    columns = {"ID": "id", "Job": "job_id", "Triggered By": "triggered_by", "Status": "status"}
    return pick(typed, found, columns, "evaluation", "encamp eval list").id


def deployment(session: Session, typed: str) -> Deployment:
    """The deployment with that id or prefix."""
    check_prefix(typed, "deployment")
    found = [row for page in session.pages(DEPLOYMENT_LIST, prefix=typed) for row in page.deployments]
    columns = {"ID": "id", "Job": "job_id", "Version": "job_version", "Status": "status"}
    return pick(typed, found, columns, "deployment", "encamp deployment list")


def node(session: Session, typed: str) -> NodeStub:
    """The node with that id, prefix or name. A node that is down has lost its name to one that is not."""
    check_prefix(typed, "node")
    found = session.nodes(prefix=typed)
    if not found:
        named = [stub for stub in session.nodes() if stub.name == typed]
        found = [stub for stub in named if stub.status != NodeStatus.DOWN] or named
    columns = {"ID": "id", "Name": "name", "DC": "datacenter", "Status": "status"}
    return pick(typed, found, columns, "node", "encamp node status")
