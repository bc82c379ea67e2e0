"""What the servers record about the variables of a task; daemon/model/releases/recipes.py explains it. Pure."""

from daemon.model.base import Wire


class EnvFile(Wire, frozen=True, kw_only=True):
    """An `env_file` of a service."""

    #: from the project's folder.
    path: str
    #: those for which it has the last word.
    names: tuple[str, ...] = ()
    #: only in a request: the command has not found it, so the stored values stay.
    is_missing: bool = False


class TaskVariables(Wire, frozen=True, kw_only=True):
    """Nodes need not understand it."""

    #: by name: the id of the value that a release has sent. Such a value has the syntax of a recipe.
    ids: dict[str, str] = {}
    #: by name: the variables to which that value refers, with spaces between them.
    references: dict[str, str] = {}
    #: by name: the id of a value of `env set`, which wins.
    set_ids: dict[str, str] = {}
    #: a later one wins.
    env_files: tuple[EnvFile, ...] = ()
    #: a formula -> an older one with the same value; "": the task's own `env` has that value.
    equals: dict[str, str] = {}


#: a task's default. A record omits a default only if it is this very object.
NO_VARIABLES = TaskVariables()
