"""Collects the files of a project that the servers keep, and names them on a command line. Pure."""

import os
from collections.abc import Callable, Iterator
from pathlib import PurePath

from daemon.compose.project import Options, Project
from daemon.model.releases.project_files import ProjectFile, ProjectFiles

STDIN = "<stdin>"


def files_of(project: Project, name: str, data: bytes) -> ProjectFiles:
    """`name` and `data`: of the main file."""
    folder = os.path.abspath(project.folder)

    def stored_path(given: str) -> str:
        path = PurePath(os.path.abspath(given))
        inner = path.relative_to(folder) if path.is_relative_to(folder) else path
        return os.fsencode(inner).decode(errors="replace")

    others = {stored_path(path): content for path, content in project.files.configuration.items()}
    main = stored_path(name)
    if name == STDIN:
        main = "stdin.yaml" if "compose.yaml" in others else "compose.yaml"
    contents = {main: data} | others
    return ProjectFiles(
        files=tuple(ProjectFile(path=path, content=content) for path, content in contents.items()),
        to=project.options.to,
        overrides=tuple(map(stored_path, project.options.overrides)),
        env_files=tuple(map(stored_path, project.options.env_files)),
        profiles=tuple(project.options.profiles),
    )


def option_words(named: Options | ProjectFiles, locate: Callable[[str], str] = str) -> Iterator[str]:
    """The options that select the same files and profiles again."""
    if named.to:
        yield from ("-to", named.to)
    for path in named.overrides:
        yield from ("-f", locate(path))
    for path in named.env_files:
        yield from ("-env-file", locate(path))
    for profile in named.profiles:
        yield from ("-profile", profile)
