"""The names that an expression can use, and the error when its evaluation fails. Pure."""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct, field

from daemon.jobspec.diagnostics import DiagnosticError, error
from daemon.jobspec.source import Folder, Range


class _Poison:
    """Stands for a value that could not be computed. Its error is reported already, so expressions that use it fail
    silently."""


POISON = _Poison()


class Scope(Struct):
    """The names that an expression can use, and whether functions may read files."""

    names: dict[str, Any] = field(default_factory=dict)
    #: folder for relative paths of file functions; None: these functions are refused.
    folder: Folder | None = None
    #: for messages about an undeclared name: what the members of a root are called.
    labels: Mapping[str, str] = field(default_factory=lambda: {"var": "variable", "local": "local value"})
    steps: list[int] = field(default_factory=lambda: [0])
    #: True: an unknown name is resolved at run time. False: it is an error, e.g. in the values of variables.
    runtime: bool = True

    def child(self, names: Mapping[str, Any]) -> Scope:
        """A scope with additional names."""
        return Scope({**self.names, **names}, self.folder, self.labels, self.steps, self.runtime)


def fail(summary: str, place: Range, suggestion: str = "") -> DiagnosticError:
    """Create the error for a failed evaluation."""
    return DiagnosticError(error(summary, place, suggestion=suggestion))
