"""Finds the values that a release would remove or empty. Pure.

Theory: what counts is what a task gets, so a value that `env set` overrides is never lost. A service that is removed
takes its values along, which its plan shows.
"""

from collections.abc import Collection, Iterator

from daemon.model.job import Job, Task
from daemon.model.releases.encrypted_files import lost_secrets
from daemon.model.releases.projects import encrypts_values, has_plain_values
from daemon.model.releases.recipes import Read, Values, has_recipe, needed, needed_by, shown_name


def is_setting(name: str) -> bool:
    """Such lines of an env file say how a project is read, so they come and go with that file."""
    return name == "ENV_FILE" or name.startswith("COMPOSE_")


def lost_names(before: Job, after: Job, read: Read, *, knows_variables: bool) -> list[str]:
    """`knows_variables`: not so for a command of 0.6, which fills all variables in itself."""
    in_use = {name for task in after.tasks for name in needed(task)}
    may_be_private = has_plain_values(before) and encrypts_values(after)
    names = set(lost_secrets(before, after, read))
    for group in before.task_groups:
        for old in group.tasks:
            if (new := after.task(group.name, old.name)) is not None:
                earlier, later = Values(old, read), Values(new, read)
                names.update(_of_names(old, new, earlier, later, old.env if may_be_private else ()))
                names.update(_of_variables(old, new, earlier, later, in_use if knows_variables else None))
    return sorted(name for name in names if not is_setting(name))


def _of_names(old: Task, new: Task, earlier: Values, later: Values, plain: Collection[str]) -> Iterator[str]:
    for name in {*old.encrypted_env, *plain}:
        had, has = _value(old, earlier, name), _value(new, later, name)
        if not had or has == had:
            continue
        if has_recipe(old, name):
            if not has and name not in new.recipes and (name in new.env or name in new.encrypted_env):
                yield shown_name(name)
        # nothing says which variables the earlier value was made from
        elif has_recipe(new, name) and (
            blank := [each for each in needed_by(new, name) if not later.variable(each)]
        ):
            yield from blank
        elif not has:
            yield shown_name(name)


def _of_variables(
    old: Task, new: Task, earlier: Values, later: Values, in_use: Collection[str] | None
) -> Iterator[str]:
    still_needed = needed(new)
    for name in needed(old):
        if name in still_needed:
            is_gone = not later.variable(name)
        else:
            is_stored = name in old.variables.set_ids or in_use is None or name in in_use
            is_gone = not (is_stored or _value(new, later, name))
        if is_gone and earlier.variable(name):
            yield name


def _value(task: Task, values: Values, name: str) -> str | None:
    value = values.of(name)
    return task.env.get(name, "").replace("${char.dollar}", "$") if value is None else value
