"""The whole answer about a version: its verdict, its revert, and what has become of its values and its data. Pure."""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from daemon.api.ingress import RouteStatus
from daemon.api.outcomes import (
    OPEN_VERDICTS,
    JobOutcomeQuery,
    JobOutcomeResponse,
    Outcome,
    ValuesFate,
    Verdict,
)
from daemon.health.deadlines import Deadlines
from daemon.health.outcomes.attempt import Attempt
from daemon.health.outcomes.verdict import outcome_of, past_scalings
from daemon.model.errors import NotFound
from daemon.model.job import Job
from daemon.model.releases.encrypted_env import changed_names
from daemon.model.releases.history import Cause
from daemon.model.wording import some_names
from daemon.state.releases import Releases
from daemon.state.state import State


def job_outcome(
    state: State,
    current: Job,
    query: JobOutcomeQuery,
    deadlines: Deadlines,
    *,
    quotes: bool,
    routes: Sequence[RouteStatus] = (),
) -> JobOutcomeResponse:
    """Without the actions. `quotes`: with the output of tasks. `routes`: as for `outcome_of`. Raises: NotFound."""
    attempt = Attempt(state, _version(state, current, query), query, deadlines, quotes=quotes)
    judged = past_scalings(attempt)
    outcome = outcome_of(judged, routes)
    revert = outcome_of(judged.of(judged.revert)) if judged.revert is not None else None
    releases = state.releases(*current.key)
    return JobOutcomeResponse(
        outcome=outcome,
        revert=revert,
        is_final=not any(each.verdict in OPEN_VERDICTS for each in (outcome, revert) if each is not None),
        has_succeeded=outcome.is_good and outcome.verdict not in OPEN_VERDICTS,
        values=_values_fate(attempt, releases, outcome),
        data_warning=_data_warning(attempt, releases) if outcome.verdict is Verdict.FAILED else "",
    )


def _version(state: State, current: Job, query: JobOutcomeQuery) -> Job:
    """Raises: NotFound."""
    number = current.version if query.version < 0 else query.version
    if query.deployment_id:
        row = state.deployment(query.deployment_id)
        if row is None or (row.namespace, row.job_id) != current.key:
            raise NotFound(f'job "{current.id}" has no deployment {query.deployment_id[:36]!r} any more')
        number = row.job_version
    if (job := state.job_version(*current.key, number)) is None:
        raise NotFound(f'job "{current.id}" has no version {number}, or keeps it no longer')
    return job


def _values_fate(attempt: Attempt, releases: Releases, outcome: Outcome) -> ValuesFate | None:
    version = attempt.job.version
    names = {name for record in releases.records if record.version == version for name in record.values}
    if not names:
        return None
    lost = names.intersection(changed_names(attempt.job, attempt.current))
    later = [record for record in releases.records if record.version > version]
    # the newest come first, so the oldest change of a name wins
    causes = {name: record.cause for record in later for name in record.values}
    undone = {name for name in lost if causes.get(name) is Cause.REVERT}
    fate = ValuesFate(
        kept=tuple(sorted(names - lost)), undone=tuple(sorted(undone)), replaced=tuple(sorted(lost - undone))
    )
    text = " ".join(_fate_sentences(fate, outcome, is_rolling=releases.under_way is not None))
    return replace(fate, text=text)


def _fate_sentences(fate: ValuesFate, outcome: Outcome, *, is_rolling: bool) -> Iterator[str]:
    if fate.undone:
        yield f"The change was undone: the job has its earlier values of {some_names(fate.undone)} again."
    if fate.replaced:
        yield f"The change was not kept: a later one has replaced {some_names(fate.replaced)}."
    if not fate.kept:
        return
    names = some_names(fate.kept)
    if outcome.verdict is Verdict.STOPPED:
        yield f"The change of {names} takes effect when the job is started."
    elif outcome.verdict is Verdict.UNDER_WAY:
        yield f"The change of {names} is being rolled out."
    elif outcome.is_good and outcome.verdict not in OPEN_VERDICTS:
        yield f"The change of {names} is rolled out."
    elif is_rolling:
        yield f"The change is kept for now: the rollout of {names} goes on, and may undo it if it fails."
    else:
        yield f"The change is kept, although the rollout of {names} has not succeeded."


def _data_warning(attempt: Attempt, releases: Releases) -> str:
    """For a failed release, as long as a rollback with data would return to the backup that was taken for it."""
    record = releases.last_deployment
    if record is None or record.version != attempt.job.version or not record.backup or releases.restored:
        return ""
    migrations = (alloc for alloc in attempt.all_allocs if alloc.task_group in attempt.migrations)
    new = (alloc for alloc in migrations if alloc.create_index >= attempt.job.job_modify_index)
    begun = next((alloc for alloc in new if attempt.whole(alloc).began), None)
    if begun is None:
        return ""
    return (
        f'The migration "{begun.task_group}" has run, so the data may be half migrated. '
        f"`encamp rollback -with-data {attempt.quoted_id}` returns it to the backup from just before this release."
    )
