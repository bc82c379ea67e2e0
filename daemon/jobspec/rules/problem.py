"""The result of a rule: where in the job the problem is, what is wrong, and what to do. Pure."""

from msgspec import Struct, field

Path = tuple[str, ...]


def step(kind: str, name: str, number: int = 1) -> str:
    """The path element of a named block. `number` distinguishes blocks of the same name."""
    return f'{kind} "{name}"' + (f" #{number}" if number > 1 else "")


class Problem(Struct, frozen=True):
    """One violated rule. `path` is `('group "g"', 'task "t"', 'driver')`; it is empty for the job itself."""

    path: Path
    message: str
    suggestion: str = ""
    is_warning: bool = False

    def __str__(self) -> str:
        """The problem on one line, for users without the text: `group "g" > task "t" > driver: message`."""
        where = f"{' > '.join(self.path)}: " if self.path else ""
        advice = f" ({self.suggestion})" if self.suggestion else ""
        return f"{where}{self.message}{advice}"


class Report(Struct):
    """Collects problems below a path."""

    path: Path = ()
    problems: list[Problem] = field(default_factory=list)
    #: a node has expanded the values, so one that still has a `${...}` is checked as it is.
    is_expanded: bool = False

    def below(self, *steps: str) -> Report:
        """A report for an inner path. It adds to the same list of problems."""
        return Report((*self.path, *steps), self.problems, self.is_expanded)

    def defers(self, text: str) -> bool:
        """Whether a value can be checked only later, on the node."""
        return "${" in text and not self.is_expanded

    def error(self, key: str, message: str, suggestion: str = "") -> None:
        """Add an error: the job is refused. An empty key means the path itself."""
        path = (*self.path, key) if key else self.path
        self.problems.append(Problem(path, message, suggestion))

    def warn(self, key: str, message: str, suggestion: str = "") -> None:
        """Add a warning: the user may not have meant this."""
        path = (*self.path, key) if key else self.path
        self.problems.append(Problem(path, message, suggestion, is_warning=True))

    def need(self, holds: bool, key: str, message: str, suggestion: str = "") -> None:
        """Add an error unless the condition is true."""
        if not holds:
            self.error(key, message, suggestion)
