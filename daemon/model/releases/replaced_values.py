"""Finds the values that a release would bring back, although a colleague has replaced them. Pure.

Theory: env files and secrets are not in git, so a colleague's copy silently goes out of date when a password is
changed. The history of a job therefore keeps the last values that releases have replaced, encrypted like all others.
Whoever has replaced one may return to it, from the same folder. The machine does not count, since CI has a new one
for each run.
"""

from collections import Counter
from collections.abc import Iterable, Sequence

from daemon.model.job import Job
from daemon.model.releases.encrypted_env import value_key
from daemon.model.releases.encrypted_files import secret_ids
from daemon.model.releases.history import ReleaseHistory, ReplacedValue
from daemon.model.releases.lost_values import is_setting
from daemon.model.releases.recipes import Read, variable_id

_KEPT_BY_NAME = 5
_KEPT_MAX = 200


def replaced_keys(history: ReleaseHistory) -> set[str]:
    """The keys of the stored values that it needs."""
    return {value_key(history.namespace, history.job_id, each.value_id) for each in history.replaced}


def _in_force(job: Job) -> set[tuple[str, str]]:
    """The names and ids of the values that its tasks get."""
    pairs = set(secret_ids(job).items())
    for task in job.tasks:
        pairs.update(task.encrypted_ids.items())
        pairs.update((name, variable_id(task, name)) for name in task.variables.ids)
    return {(name, value_id) for name, value_id in pairs if value_id and not is_setting(name)}


def after_release(
    earlier: Iterable[ReplacedValue], before: Job, after: Job, folder: str
) -> tuple[ReplacedValue, ...]:
    """The replaced values to keep, the newest first."""
    new = (
        ReplacedValue(name=name, value_id=value_id, user=after.submitted_by, folder=folder)
        for name, value_id in sorted(_in_force(before) - _in_force(after))
    )
    counts = Counter[str]()
    kept = []
    for each in (*new, *earlier):
        counts[each.name] += 1
        if counts[each.name] <= _KEPT_BY_NAME:
            kept.append(each)
    return tuple(kept[:_KEPT_MAX])


def brought_back(
    replaced: Sequence[ReplacedValue], before: Job, after: Job, folder: str, read: Read
) -> list[ReplacedValue]:
    """Those that others have replaced, and that `after` has again. Raises what `read` raises."""
    current = _in_force(before)
    found = {}
    for name, value_id in sorted(_in_force(after) - current):
        value = read(value_id)
        if any(name == other and read(other_id) == value for other, other_id in current):
            continue
        last = next((each for each in replaced if each.name == name and read(each.value_id) == value), None)
        if last is not None and (last.user, last.folder) != (after.submitted_by, folder):
            found[name] = last
    return list(found.values())
