"""Finds the values that a release would bring by accident. Pure.

Theory: most env files and secrets are not in git, so a person's copy may be out of date, or meant for development, and
so may a variable of a shell. A value therefore belongs to the token and the folder from which it came. The machine does
not count, since CI has a new one for each run. A value from git belongs to everybody, because commits are compared.
"""

from collections.abc import Iterator, Sequence

from daemon.model.job import Job
from daemon.model.releases.encrypted_files import secret_ids
from daemon.model.releases.history import GivenValue, ReleaseNote, ReleaseWish, Source
from daemon.model.releases.lost_values import is_setting
from daemon.model.releases.recipes import Read, variable_id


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
    earlier: Sequence[GivenValue], versions: Sequence[Job], job: Job, note: ReleaseNote
) -> tuple[GivenValue, ...]:
    """The records for `job`, and for the versions before it, to which it may return. `versions`: newest first."""
    if note.origin is None:
        return tuple(earlier)
    known = {each.pair for each in earlier}
    # a value from before these records goes to whoever releases it next
    added = _in_force(job) - (_in_force(versions[0]) & known if versions else set())
    new = (
        GivenValue(
            name=name,
            value_id=value_id,
            user=job.submitted_by,
            folder=note.origin.folder,
            is_from_git=note.sources.get(name) is Source.GIT,
        )
        for name, value_id in sorted(added)
    )
    kept = set[tuple[str, str]]().union(*map(_in_force, versions)) - added
    return (*new, *(each for each in earlier if each.pair in kept))


def doubtful(
    given: Sequence[GivenValue], before: Job | None, after: Job, wish: ReleaseWish, read: Read
) -> Iterator[tuple[str, str]]:
    """The names whose new values need consent, each with what would happen. Raises what `read` raises."""
    if not wish.sources or wish.origin is None:
        return
    had, has = _in_force(before), _in_force(after)
    owners = {each.pair: each for each in given if each.pair in had}
    own = {pair for pair, each in owners.items() if each.is_by(after.submitted_by, wish.origin.folder)}
    is_newcomer = before is not None and not own and bool(owners or before.env_overrides)
    added, gone = _by_name(has - had), _by_name(had - has)
    for name in sorted(added.keys() & wish.sources.keys()):
        source, values = wish.sources[name], set(map(read, added[name]))
        replaced = [(name, value_id) for value_id in gone.get(name, ()) if read(value_id) not in values]
        if name in gone and not replaced:
            continue
        foreign = [owners[pair] for pair in replaced if pair in owners and pair not in own]
        if foreign and not (source is Source.GIT and foreign[0].is_from_git):
            yield name, f"replace what {foreign[0].user} has released from {foreign[0].folder}"
        elif source is Source.SHARED:
            yield name, "take a secret that other environments may take too"
        elif source is Source.FILE and is_newcomer and not replaced:
            yield name, "add values from a file that is not in git"


def _by_name(pairs: set[tuple[str, str]]) -> dict[str, list[str]]:
    ids: dict[str, list[str]] = {}
    for name, value_id in sorted(pairs):
        ids.setdefault(name, []).append(value_id)
    return ids
