"""Checks a job against all rules, and reports all problems at once.

Theory: the rules check the complete struct. So the command line and the server come to the same result, wherever a job
comes from. Each problem has a path; `parse.parse_job` finds the matching place in the text.
"""

from collections import Counter
from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from daemon.jobspec.driverconfig import check_task_config, like_known_driver
from daemon.jobspec.rules.batch import check_batch
from daemon.jobspec.rules.constraints import check_constraints
from daemon.jobspec.rules.dependencies import check_dependencies
from daemon.jobspec.rules.group import check_group
from daemon.jobspec.rules.launches import check_launches
from daemon.jobspec.rules.preferences import check_preferences
from daemon.jobspec.rules.problem import Problem, Report, step
from daemon.jobspec.rules.routes import check_job_routes
from daemon.jobspec.support import MESSAGE
from daemon.model.base import encode
from daemon.model.enums import JobType
from daemon.model.job import Job, JobUI, Task, TaskGroup
lazy from daemon.jobspec.rules.multiregion import check_multiregion

#: problems of a driver's config as (path inside, message); None when the driver is not known on this machine.
ConfigCheck = Callable[[str, dict[str, Any]], "list[tuple[str, str]] | None"]

PRIORITY_MAX = 100
#: a sanity limit: no cluster runs more allocations.
COUNT_MAX = 10_000_000
#: the most allocations of one job that servers accept; `encamp simulate` allows more.
JOB_COUNT_MAX = 50_000
_KEY_BYTES_MAX = 16_384
_DESCRIPTION_MAX = 1000


class SoundJobs:
    """A cache of jobs without problems, for code that checks many. The same job under another name has no problems
    either.

    It is only for jobs that came over the wire, because they can be encoded. The oldest entries are dropped, and very
    large jobs are not stored.
    """

    def __init__(self, most: int = 1024) -> None:
        self._most = most
        self._known: dict[bytes, None] = {}

    def __len__(self) -> int:
        return len(self._known)

    def __contains__(self, key: bytes) -> bool:
        return key in self._known

    def key(self, job: Job) -> bytes:
        """Everything that the rules check, except the names."""
        # a job may depend on itself by its id
        return encode(replace(job, id=job.id if job.has_dependencies else "", name="", submit_time_ns=0))

    def add(self, key: bytes) -> None:
        """Add a job without problems."""
        if len(key) > _KEY_BYTES_MAX:
            return
        if len(self._known) >= self._most:
            del self._known[next(iter(self._known))]
        self._known[key] = None


def validate_job(
    job: Job, *, check_config: ConfigCheck | None = check_task_config, sound: SoundJobs | None = None
) -> list[Problem]:
    """All errors and warnings for a job; empty for a valid one.

    `check_config` None skips the drivers' own checks of their config blocks.
    """
    report = Report()
    _check_names(job, report)
    if sound is None:
        _check_all(job, report, check_config)
    elif (key := sound.key(job)) not in sound:
        before = len(report.problems)
        _check_all(job, report, check_config)
        if len(report.problems) == before:
            sound.add(key)
    return _unique(report.problems)


def _check_all(job: Job, report: Report, check_config: ConfigCheck | None) -> None:
    """Check all rules except those for names."""
    _check_job(job, report)
    if job.ui is not None:
        _check_ui(job.ui, report.below("ui"))
    check_constraints(job.constraints, report, in_task=False)
    check_preferences(job, report)
    check_launches(job, report)
    check_batch(job, report)
    check_dependencies(job, report)
    check_job_routes(job, report)
    if job.colocate and job.type in (JobType.SYSTEM, JobType.SYSBATCH):
        report.error("colocate", f"a {job.type} job runs on all nodes", "remove colocate")
    if job.multiregion is not None:
        check_multiregion(job.multiregion, report.below("multiregion"))
    seen: Counter[str] = Counter()
    #: contents of groups without problems. The groups of a large job have mostly the same one.
    sound: set[bytes | None] = set()
    for group in job.task_groups:
        seen[group.name] += 1
        inner = report.below(step("group", group.name, seen[group.name]))
        inner.need(bool(group.name), "", "a group needs a name")
        if seen[group.name] > 1:
            inner.error("", f'the job has two groups "{group.name}"', "give each group a unique name")
        inner.need(group.name.isprintable(), "", "a group's name cannot contain control characters")
        has_addresses = job.colocate or group.uses_private_network or group.all_services
        if not has_addresses and any(each.aliases for each in group.networks):
            advice = "add a service, whose address the aliases get, or set colocate = true in the job"
            inner.error("network[0]", "other nodes could not resolve the aliases of this group", advice)
        content = _content(group)
        if content not in sound:
            before = len(report.problems)
            check_group(job, group, inner)
            _check_configs(group, inner, check_config)
            if len(report.problems) == before and content is not None:
                sound.add(content)
    check_unsupported(job, report)


def _content(group: TaskGroup) -> bytes | None:
    """Everything that the rules check in a group, except its name. None if it has a value that cannot be encoded."""
    try:
        return encode(replace(group, name=""))
    except ValueError, OverflowError:
        return None


def errors(problems: list[Problem]) -> list[Problem]:
    """The problems because of which the job is refused."""
    return [each for each in problems if not each.is_warning]


def _check_names(job: Job, report: Report) -> None:
    """Check the job's id and name."""
    report.need(bool(job.name), "name", "name cannot be empty")
    report.need(bool(job.id), "id", "a job needs an id", 'job "id" { ... }')
    if " " in job.id or not job.id.isprintable():
        message = f"the job id {job.id!r} contains white space or control characters"
        report.error("id", message, "use - or _ instead")
    report.need("\0" not in job.name, "name", "a job's name cannot contain a NUL character")


def _check_job(job: Job, report: Report) -> None:
    report.need(bool(job.region), "region", "region cannot be empty")
    report.need(bool(job.namespace), "namespace", "namespace cannot be empty")
    most = f"priority must be between 1 and {PRIORITY_MAX}, not {job.priority}"
    report.need(1 <= job.priority <= PRIORITY_MAX, "priority", most)
    report.need(bool(job.datacenters), "datacenters", "a job needs at least one datacenter", 'e.g. ["*"]')
    report.need(all(job.datacenters), "datacenters", "a datacenter's name cannot be empty")
    report.need(bool(job.task_groups), "group", "a job needs at least one group", 'group "name" { task ... }')
    total = sum(max(0, group.count) for group in job.task_groups)
    report.need(total <= COUNT_MAX, "", f"the job requests {total} allocations, more than {COUNT_MAX}")
    if JOB_COUNT_MAX < total <= COUNT_MAX:
        message = f"the job requests {total} allocations, but servers accept at most {JOB_COUNT_MAX} per job"
        report.warn("", message, "split it into several jobs")


def _check_ui(ui: JobUI, report: Report) -> None:
    message = f"a description can have at most {_DESCRIPTION_MAX} characters, not {len(ui.description)}"
    report.need(len(ui.description) <= _DESCRIPTION_MAX, "description", message, "link to the rest")
    for at, link in enumerate(ui.links):
        report.below(f"link[{at}]").need(bool(link.url), "url", "a link needs a url")


def _check_configs(group: TaskGroup, report: Report, check: ConfigCheck | None) -> None:
    """Check the config blocks of a group's tasks."""
    seen: Counter[str] = Counter()
    for task in group.tasks if check is not None else ():
        seen[task.name] += 1
        if check is not None:
            _check_config(task, report.below(step("task", task.name, seen[task.name])), check)


def _check_config(task: Task, report: Report, check: ConfigCheck) -> None:
    if not task.driver or "${" in task.driver:
        return
    problems = check(task.driver, task.config)
    if problems is None:
        message = f'the driver "{task.driver}" is not known here: its config is checked on the node only'
        report.warn("driver", message, like_known_driver(task.driver))
        return
    for path, message in problems:
        said = f'"{path}": {message}' if path else message
        report.error(f"config.{path}" if path else "config", said)


def _unique(problems: list[Problem]) -> list[Problem]:
    return list(dict.fromkeys(problems))


# Finds features in a job struct that this version does not support.
#
# Theory: for job files, the schema refuses these features. This check protects the servers against jobs that arrive as
# structs. Both use the same messages.


def check_unsupported(job: Job, report: Report) -> None:
    """Report everything in the job that is known but not supported."""
    if job.payload or job.dispatched:
        report.error("", "a submitted job cannot have a payload; only dispatched jobs have one")
    for group in job.task_groups:
        inner = report.below(step("group", group.name))
        for task in group.tasks:
            _task(task, inner.below(step("task", task.name)))


def _say(report: Report, key: str, what: str) -> None:
    report.error(key, MESSAGE.format(what=what))


def _task(task: Task, report: Report) -> None:
    inner = report.below("resources")
    if task.resources.secrets_mb:
        _say(inner, "secrets", '"secrets"')
