"""PrivateValues: collects what a service's task lists in `encrypted_env`. Pure."""

import re
from collections.abc import Sequence
from itertools import count

from daemon.compose.variables import Inputs, Private, joined
from daemon.model.errors import InvalidInput
from daemon.model.releases.enclosure import TaskValues
from daemon.model.releases.recipes import PASSED_ON, TEXT_PART, WORDS_PART
from daemon.model.releases.substitution import Reference, names_in, pieces, split_words
from daemon.model.releases.task_variables import EnvFile

#: stands for adjacent references while a command is split. No command can have a NUL.
_SLOT = re.compile(r"\0(\d+)\0")
_QUOTES = re.compile(r"""'[^']*+'|"(?:\\.|[^"\\])*+"|\\.""", re.DOTALL)


def verbatim(text: str) -> str:
    """The form that the node's interpolation turns back into the text."""
    return text.replace("${", "${char.dollar}{")


class PrivateValues:
    """A text whose variables have the names of others with different values is stored whole."""

    def __init__(self) -> None:
        self.recipes: dict[str, str] = {}
        self.inputs: Inputs = {}
        self._values: dict[str, str] = {}

    @property
    def names(self) -> list[str]:
        return sorted({*self.recipes, *self._values})

    def enclosed(self, group: str, task: str, env_files: Sequence[EnvFile]) -> TaskValues:
        variables = {name: text for name, text in self.inputs.items() if text is not None}
        return TaskValues(
            group=group, task=task, values=self._values, variables=variables, env_files=tuple(env_files)
        )

    def add(self, name: str, text: Private | None) -> None:
        """A variable of the environment. None: a bare name that is not set here."""
        unset: Inputs = {name: None}
        recipe, inputs = (PASSED_ON, unset) if text is None else (text.recipe, text.inputs)
        if recipe is not None and self._takes(inputs):
            self.recipes[name] = recipe
        elif text is not None:
            self._values[name] = str(text)

    def text(self, text: str) -> str:
        """For the task's configuration: with a reference in place of each private part."""
        if not isinstance(text, Private):
            return verbatim(text)
        if not (text.recipe and self._takes(text.inputs)):
            return self._whole(TEXT_PART, text)
        return "".join(
            verbatim(piece) if isinstance(piece, str) else self._part(TEXT_PART, piece.text)
            for piece in pieces(text.recipe)
        )

    def words(self, command: str | list[str], *, may_vanish: bool = True) -> list[str]:
        """The same for a command. Compose splits a string after it has filled in its variables, and so do the servers.

        `may_vanish`: it may turn out to have no word.
        """
        if isinstance(command, list):
            return [self.text(word) for word in command]
        assert isinstance(command, Private)
        if not command.recipe or "\0" in command.recipe or not self._takes(command.inputs):
            return [self._whole(WORDS_PART, command)]
        line, runs = _with_slots(command.recipe)
        try:
            words = split_words(line)
        except InvalidInput:
            # a variable closes a quote
            return [self._part(WORDS_PART, command.recipe)]
        quotes = {number: each[0][0] for each in _QUOTES.finditer(line) for number in _SLOT.findall(each[0])}
        alone = set(re.findall(r"(?<!\S)\0(\d+)\0(?!\S)", line)) - quotes.keys()
        if len(words) == 1 and not may_vanish:
            alone.clear()

        def reference(slot: re.Match[str]) -> str:
            # beside other text, empty quotes keep it from vanishing, and its spaces from being trimmed
            quote = quotes.get(slot[1], "" if slot[1] in alone else "''")
            return self._part(WORDS_PART, f"{quote}{runs[int(slot[1])]}{quote}")

        return [_SLOT.sub(reference, verbatim(word)) for word in words]

    def _takes(self, inputs: Inputs | None) -> bool:
        both = joined(self.inputs, inputs)
        if both is not None:
            self.inputs = both
        return both is not None

    def _part(self, prefix: str, recipe: str) -> str:
        name = self._name(prefix, recipe, self.recipes, recipe)
        self.recipes[name] = recipe
        return f"${{{name}}}"

    def _whole(self, prefix: str, text: Private) -> str:
        name = self._name(prefix, text.recipe or "", self._values, text)
        self._values[name] = str(text)
        return f"${{{name}}}"

    def _name(self, prefix: str, recipe: str, taken: dict[str, str], content: str) -> str:
        """After its first variable. Equal parts share a name."""
        stem = prefix + next(iter(names_in(recipe)), "TEXT")
        names = (f"{stem}.{number}" if number > 1 else stem for number in count(1))
        used = self.names
        return next(name for name in names if name not in used or taken.get(name) == content)


def _with_slots(recipe: str) -> tuple[str, list[str]]:
    """The text with a numbered slot for each run of references, and these runs."""
    line, runs, is_open = "", list[str](), False
    for piece in pieces(recipe):
        if not isinstance(piece, Reference):
            line += piece
            is_open = is_open and not piece
        elif is_open:
            runs[-1] += piece.text
        else:
            line, is_open = f"{line}\0{len(runs)}\0", True
            runs.append(piece.text)
    return line, runs
