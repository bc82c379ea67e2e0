"""Where the machine that deploys has a project's values from; daemon/model/releases/given_values.py judges that."""

import os
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from daemon.compose.project import Project
from daemon.model.releases.enclosure import Enclosure
from daemon.model.releases.history import Source


class ValueOrigins(NamedTuple):
    #: by the path of an env file or of a secret.
    names_by_file: Mapping[str, Collection[str]]
    #: the variables that the command happens to have in its environment, and the secrets made of them.
    inherited: frozenset[str]
    #: the variables of its command line.
    given: frozenset[str]
    #: the files of secrets, if several environments may read them.
    shared_files: Collection[str]

    def sources(self, enclosure: Enclosure, is_in_git: Callable[[str], bool]) -> dict[str, Source]:
        """As in `ReleaseWish`. Of several sources of a name, the least certain one counts."""
        tracked = set(filter(is_in_git, self.names_by_file))
        sources = {name: Source.GIT for path in tracked for name in self.names_by_file[path]}
        variables = {name for task in enclosure.tasks for name in task.variables}
        sources |= dict.fromkeys(self.inherited & {*variables, *enclosure.secrets}, Source.SHELL)
        for path in sorted(self.names_by_file.keys() - tracked):
            source = Source.SHARED if path in self.shared_files else Source.FILE
            sources |= dict.fromkeys(self.names_by_file[path], source)
        return {name: source for name, source in sources.items() if name not in self.given}


def origins_in(project: Project) -> ValueOrigins:
    options = project.options
    names_by_file = {path: set(names) for path, names in project.files.assigned.items()}
    for name, path in project.secret_files.items():
        if os.path.isfile(path):
            names_by_file.setdefault(path, set()).add(name)
    inherited = options.environment.keys() - options.given_names
    secrets = project.whole.plain().get("secrets", {})
    inherited |= {name for name in secrets if (secrets[name] or {}).get("environment") in inherited}
    shared_files = tuple(project.secret_files.values()) if len(project.environments) > 1 else ()
    return ValueOrigins(names_by_file, frozenset(inherited), options.given_names, shared_files)
