"""Recipes: the encrypted values that are made from variables, such as `postgres://shop:${PASSWORD}@db`. Pure.

Theory: a name in a task's `encrypted_env` has either a stored value or a recipe. The task records the ids of the
variables that its recipes need, and a server fills them in when the node asks. So a version can get other variables
without a key, as an automatic revert needs. The private parts of a command are such names too, with a prefix that keeps
them out of the environment.

The *formula* of a name is the id of its value, or a digest of its recipe and of the ids of its variables. Two formulas
may give the same value. The servers record that in `equals`, and tasks are compared in the form of `compared`.
"""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.model.errors import InvalidInput
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.substitution import Reference, names_in, split_words, substituted
from daemon.model.releases.task_variables import NO_VARIABLES

RECIPES_SINCE = 7
#: the prefixes of the names for a part of a command or a label. The second is for one that is split into words.
TEXT_PART, WORDS_PART = "encamp.value.", "encamp.words."
#: the recipe of a bare name: the variable of that name, or no value at all.
PASSED_ON = ""
#: of one recipe, with those that they refer to.
VARIABLES_MAX = 50
#: in the value of a `WORDS_PART`. No word can have a NUL.
WORD_BREAK, _NO_WORDS = "\0", "\0none\0"

#: takes the id of a value. Raises: NotFound, Unavailable.
Read = Callable[[str], str]


def is_part(name: str) -> bool:
    return name.startswith((TEXT_PART, WORDS_PART))


def shown_name(name: str) -> str:
    """For a part, its first variable."""
    return name.split(".")[2] if is_part(name) else name


def environment(values: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in values.items() if not is_part(name)}


def spliced(data: Any) -> Any:
    """An interpolated configuration, in whose lists a part has become as many words as it has."""
    if isinstance(data, dict):
        return {key: spliced(inner) for key, inner in data.items()}
    if not isinstance(data, list):
        return data
    kept = (each for each in data if each != _NO_WORDS)
    return [
        one for each in kept for one in (each.split(WORD_BREAK) if isinstance(each, str) else [spliced(each)])
    ]


def needed_by(task: Task, name: str) -> list[str]:
    """The variables of a name's recipe, and those to which their stored values refer."""
    recipe = task.recipes.get(name)
    names = [] if recipe is None else [name] if recipe == PASSED_ON else names_in(recipe)
    return _with_inner(names, lambda each: task.variables.references.get(each, "").split())


def _with_inner(names: Iterable[str], references_of: Callable[[str], Iterable[str]]) -> list[str]:
    found = list(dict.fromkeys(names))
    seen = set(found)
    for name in found:
        new = [inner for inner in references_of(name) if inner not in seen]
        seen.update(new)
        found += new
    return found


def needed(task: Task) -> list[str]:
    """The variables of all its recipes."""
    return sorted({variable for name in task.recipes for variable in needed_by(task, name)})


class Held(NamedTuple):
    """A variable as a release has stored it."""

    id: str
    references: Sequence[str]


def held_by(tasks: Iterable[Task], variable: str) -> Held | None:
    """As the first of them has it."""
    holders = (task.variables for task in tasks if variable in task.variables.ids)
    return next(
        (Held(each.ids[variable], each.references.get(variable, "").split()) for each in holders), None
    )


def with_variables(task: Task, find: Callable[[str], Held | None], also: Iterable[str] = ()) -> Task:
    """The task with the stored variables that its recipes need, and with those in `also`."""
    bare = replace(task, variables=NO_VARIABLES)
    found: dict[str, Held] = {}

    def references_of(name: str) -> Sequence[str]:
        if (held := find(name)) is not None:
            found[name] = held
        return held.references if held is not None else ()

    _with_inner((*needed(bare), *also), references_of)
    ids = {name: found[name].id for name in sorted(found)}
    references = {name: " ".join(found[name].references) for name in ids if found[name].references}
    return replace(task, variables=replace(task.variables, ids=ids, references=references))


def variable_id(task: Task, variable: str) -> str:
    """ "": nobody has given it a value."""
    return task.variables.set_ids.get(variable) or task.variables.ids.get(variable, "")


def value_ids(task: Task) -> Iterator[str]:
    yield from task.encrypted_ids.values()
    yield from filter(None, task.overridden_ids.values())
    yield from task.variables.ids.values()
    yield from task.variables.set_ids.values()


def has_recipe(task: Task, name: str) -> bool:
    """Whether its recipe is in force, and not overridden."""
    return name in task.recipes and name not in task.encrypted_ids


def written_recipes(task: Task) -> dict[str, str]:
    """Those that the job's file spells out, and which are so a part of its code."""
    of_files = {name for file in task.variables.env_files for name in file.names}
    return {name: recipe for name, recipe in task.recipes.items() if name not in of_files}


def formulas(task: Task) -> dict[str, str]:
    """By name, of all that the task gets. Before admission, a formula may be empty."""
    found = {}
    for name in task.encrypted_env:
        if not has_recipe(task, name):
            found[name] = task.encrypted_ids.get(name, "")
        elif task.recipes[name] != PASSED_ON or variable_id(task, name):
            words = (name, task.recipes[name], *(variable_id(task, each) for each in needed_by(task, name)))
            found[name] = hashlib.sha256("\0".join(words).encode(errors="replace")).hexdigest()[:24]
    return found


def compared(task: Task) -> Task:
    """The task with one id for each of its values, however that is made."""
    if not task.recipes and task.variables == NO_VARIABLES:
        return task
    equals = task.variables.equals
    ids = {
        name: equals.get(formula, formula)
        for name, formula in formulas(task).items()
        if equals.get(formula) != ""
    }
    return replace(
        task, encrypted_env=tuple(sorted(ids)), encrypted_ids=ids, recipes={}, variables=NO_VARIABLES
    )


def with_equals(task: Task, equals: dict[str, str]) -> Task:
    return replace(task, variables=replace(task.variables, equals=equals))


def with_equals_of(job: Job, models: Iterable[Job]) -> Job:
    """A version that is put together from others, with what those have recorded about its formulas."""
    models = tuple(models)

    def informed(group: TaskGroup, task: Task) -> Task:
        twins = [twin for model in models if (twin := model.task(group.name, task.name)) is not None]
        equals = {
            formula: older
            for name, formula in formulas(task).items()
            for twin in twins
            if (older := twin.variables.equals.get(formula)) is not None
            if older or twin.env.get(name) == task.env.get(name)
        }
        return with_equals(task, equals)

    return job.with_tasks(informed)


class Values:
    """The values of one task, in clear. Its methods raise InvalidInput, with no value in it, and what `read` raises."""

    def __init__(self, task: Task, read: Read) -> None:
        self._task = task
        self._read = read
        self._variables: dict[str, str | None] = {}
        self._depth = 0
        #: the variables that were required so far, and have no value.
        self.lacking: set[str] = set()

    def all(self) -> dict[str, str]:
        return {name: value for name in self._task.encrypted_env if (value := self.of(name)) is not None}

    def of(self, name: str) -> str | None:
        """None: the task does not get that name."""
        task = self._task
        if name in task.encrypted_ids:
            value = self._read(task.encrypted_ids[name])
        elif name not in task.recipes:
            return None
        elif task.recipes[name] == PASSED_ON:
            return self.variable(name)
        else:
            value = substituted(task.recipes[name], self.variable, self._note_unset)
        if not name.startswith(WORDS_PART):
            return value
        words = split_words(value)
        return WORD_BREAK.join(words) if words else _NO_WORDS

    def variable(self, name: str) -> str | None:
        """None: nobody has given it a value."""
        variables = self._task.variables
        if name not in self._variables:
            # this ends a cycle
            self._variables[name] = None
            if name in variables.set_ids:
                self._variables[name] = self._read(variables.set_ids[name])
            elif name in variables.ids:
                self._variables[name] = self._of_release(variables.ids[name])
        return self._variables[name]

    def _of_release(self, value_id: str) -> str:
        if self._depth > VARIABLES_MAX:
            raise InvalidInput(f"more than {VARIABLES_MAX} variables refer to each other")
        self._depth += 1
        try:
            return substituted(self._read(value_id), self.variable, self._note_unset)
        finally:
            self._depth -= 1

    def _note_unset(self, reference: Reference) -> None:
        if reference.operator:
            self.lacking.add(reference.name)
