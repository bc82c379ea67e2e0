"""Finds the values of colleagues that a release would overwrite by accident. Pure.

Theory: env files and secrets are not in git, so a person's copy may be out of date, or meant for development. The
history of a job therefore records who has given each value, and keeps the last few, encrypted like all others. A value
belongs to the token and the folder from which it came. The machine does not count, since CI has a new one for each run.
Somebody else's release changes it without consent only if it comes from git or from a script's command line, and
does not return to an earlier value.
"""

from collections import Counter
from collections.abc import Iterator, Sequence

from daemon.model.job import Job
from daemon.model.releases.encrypted_env import value_key
from daemon.model.releases.encrypted_files import secret_ids
from daemon.model.releases.history import GivenValue, ReleaseHistory, ReleaseWish
from daemon.model.releases.lost_values import is_setting
from daemon.model.releases.recipes import Read, variable_id

#: of the values that are no longer in force.
_KEPT_BY_NAME = 5
_KEPT_MAX = 200


def given_keys(history: ReleaseHistory) -> set[str]:
    """The keys of the stored values that it needs."""
    return {value_key(history.namespace, history.job_id, each.value_id) for each in history.given}


def _in_force(job: Job | None) -> set[tuple[str, str]]:
    """The names and ids of the values that its tasks get from releases."""
    if job is None:
        return set()
    pairs = set(secret_ids(job).items())
    for task in job.tasks:
        pairs.update(task.encrypted_ids.items())
        pairs.update((name, variable_id(task, name)) for name in task.variables.ids)
    of_env_set = {override.value_id for override in job.env_overrides}
    return {(name, id_) for name, id_ in pairs if id_ and id_ not in of_env_set and not is_setting(name)}


def after_release(
    earlier: Sequence[GivenValue], before: Job | None, after: Job, folder: str
) -> tuple[GivenValue, ...]:
    """The records to keep, the newest first."""
    had, has = _in_force(before), _in_force(after)
    # a value from before these records goes to whoever releases it next
    added = has - (had & {each.pair for each in earlier})
    new = [
        GivenValue(name=name, value_id=value_id, user=after.submitted_by, folder=folder)
        for name, value_id in sorted(added)
    ]
    # a failed release returns to the values before it
    needed = had | has
    counts = Counter[str]()
    kept = []
    for each in (*new, *(each for each in earlier if each.pair not in added)):
        if each.pair not in needed:
            counts[each.name] += 1
        if each.pair in needed or (counts[each.name] <= _KEPT_BY_NAME and counts.total() <= _KEPT_MAX):
            kept.append(each)
    return tuple(kept)


def overwritten(
    given: Sequence[GivenValue], before: Job, after: Job, wish: ReleaseWish, read: Read
) -> Iterator[GivenValue]:
    """The values of others that `after` may replace only with consent. Raises what `read` raises."""
    had, has = _in_force(before), _in_force(after)
    gone, added = had - has, has - had
    giver = (after.submitted_by, wish.origin.folder if wish.origin is not None else "")
    for number, current in enumerate(given):
        if current.pair not in gone or (current.user, current.folder) == giver:
            continue
        name = current.name
        successors = {read(value_id) for other, value_id in added if other == name}
        if not successors or read(current.value_id) in successors:
            continue
        is_personal = wish.has_personal_values or name in wish.inherited_names
        older = (each for each in given[number:] if each.name == name)
        if is_personal or any(read(each.value_id) in successors for each in older):
            yield current
