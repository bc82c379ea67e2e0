"""The steps of admission that keep a release from losing a value, or from using one that cannot be filled in."""

import shlex
from collections.abc import Iterable, Iterator
from functools import cache

from daemon.model.errors import Conflict, InvalidInput, NotFound, Unavailable
from daemon.model.job import Job
from daemon.model.releases.enclosure import Enclosure, TaskValues
from daemon.model.releases.encrypted_env import value_problems
from daemon.model.releases.given_values import doubtful
from daemon.model.releases.history import ReleaseWish
from daemon.model.releases.lost_values import lost_names
from daemon.model.releases.recipes import RECIPES_SINCE, WORD_BREAK, WORDS_PART, Read, Values, shown_name
from daemon.model.wording import some_names
from daemon.server.admission.value_ids import may_compare, reader
from daemon.server.submission import RehearsedUpgrade, Submission
from daemon.state.state import State


def check_recipes(submission: Submission) -> Iterator[str]:
    job, state = submission.job, submission.state
    if not any(task.recipes for task in job.tasks):
        return
    if state.feature_level < RECIPES_SINCE:
        yield "recipes: servers of 0.6 cannot fill them in; finish the upgrade of the servers first"
    elif may_compare(submission):
        yield from recipe_problems(state, job, reader(submission))


def recipe_problems(state: State, job: Job, read: Read) -> Iterator[str]:
    """Why a node would not get what its tasks need. No message has a value."""
    results = []
    for task in (task for task in job.tasks if task.recipes):
        values = Values(task, read)
        try:
            made = {name: value for name in task.recipes if (value := values.of(name)) is not None}
        except NotFound, Unavailable:
            # a damaged value must be replaceable
            continue
        except InvalidInput as failure:
            yield f'the variables of "{task.name}" cannot be filled in: {failure.message}'
            continue
        for name in sorted(values.lacking):
            yield f"the variable {name} is required; `encamp env set {shlex.quote(job.id)} {name}` gives it a value"
        split = {
            name: value for name, value in made.items() if name.startswith(WORDS_PART) and WORD_BREAK in value
        }
        if split and (older := _older_nodes(state)):
            yield (
                f'{shown_name(min(split))} is not exactly one word in the command of "{task.name}", which nodes of '
                f"0.6 cannot fill in; upgrade {some_names(older)} first"
            )
        made |= {name: value.replace(WORD_BREAK, " ") for name, value in split.items()}
        results.append(TaskValues(group="", task=task.name, values=made))
    yield from value_problems(Enclosure(tasks=tuple(results)))


def _older_nodes(state: State) -> list[str]:
    return sorted(node.name for node in state.nodes() if node.feature_level < RECIPES_SINCE and not node.lost)


def _is_of_older_command(enclosure: Enclosure) -> bool:
    return enclosure.env_file_tasks is not None and enclosure.unset is None


def refuse_older_command(submission: Submission) -> None:
    """It has filled in its own variables, in place of those of `env set`. Raises: Conflict."""
    current = submission.current
    if current is None or not _is_of_older_command(submission.enclosure):
        return
    if names := sorted({name for task in current.tasks for name in task.variables.set_ids}):
        raise Conflict(
            f'nothing was released: job "{current.id}" takes {some_names(names)} from `env set`, which a command of '
            "0.6 cannot keep; upgrade the command"
        )


def _loss(submission: Submission) -> Conflict | None:
    """The refusal of a release that removes the cluster's values, or brings doubtful ones."""
    job, enclosure = submission.job, submission.enclosure
    if isinstance(submission.request, RehearsedUpgrade) or not may_compare(submission):
        return None
    before = next(iter(submission.state.versions_with_values(*job.key)), None)
    wish = enclosure.release or ReleaseWish()
    if before is None and not wish.sources:
        return None
    read, is_older = cache(reader(submission)), _is_of_older_command(enclosure)
    given = submission.state.releases(*job.key).history.given
    try:
        lost = lost_names(before, job, read, knows_variables=not is_older) if before is not None else []
        doubts = {name: harm for name, harm in doubtful(given, before, job, wish, read) if name not in lost}
    except InvalidInput, NotFound, Unavailable:
        # a damaged value must be replaceable
        return None
    removed = [name for name in lost if name not in submission.unset]
    return _refusal(job.id, removed, doubts, is_older=is_older) if removed or doubts else None


def _refusal(job_id: str, removed: list[str], doubts: dict[str, str], *, is_older: bool) -> Conflict:
    harms, remedies = [], []
    if removed:
        harms.append(f"remove or empty the value of {', '.join(removed)}")
        remedies.append(
            "To keep it, give it to the command, or store it with `encamp env set`; to let it go, "
            f"{'upgrade the command, and ' * is_older}add {_options('-unset', removed)}"
        )
    for harm in dict.fromkeys(doubts.values()):
        harms.append(f"{harm}: {', '.join(name for name in doubts if doubts[name] == harm)}")
    if doubts:
        remedies.append(
            "To keep what the cluster has, move your own env file or secret out of the folder, or take the variable "
            f"out of your shell; to release yours, add {_options('-mine', doubts)}"
        )
    warning = f'this release of "{job_id}" would {", and ".join(harms)}'
    message = ". ".join((warning, *remedies))
    return Conflict(message, reason="lost_values", names=removed, doubtful=list(doubts), harm=warning)


def _options(option: str, names: Iterable[str]) -> str:
    return " ".join(f"{option} {shlex.quote(name)}" for name in names)


def refuse_lost_values(submission: Submission) -> None:
    """Raises: Conflict."""
    if loss := _loss(submission):
        raise loss


def warn_of_lost_values(submission: Submission) -> Iterator[str]:
    if loss := _loss(submission):
        yield loss.message
