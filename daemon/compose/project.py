"""Loads a project: finds its variables, files and name, and applies its profiles.

Theory: the steps have the order of Compose's, because most of them do not commute. Each document is interpolated, gets
what it includes, has its `extends` resolved, and is merged into those before it (`assembly`). Profiles then choose
among the services of the result, and their env files are read last (`environment`).
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from os.path import dirname
from pathlib import Path
from typing import Any

from daemon.compose import forms
from daemon.compose.assembly import Assembly
from daemon.compose.environment import ServiceEnvironments, chosen_env_files, project_variables
from daemon.compose.files import Files
from daemon.compose.merging import entries
from daemon.compose.overrides import Beside, files_beside
from daemon.compose.variables import Variables
from daemon.compose.yaml_text import Document, read_yaml
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, error
from daemon.jobspec.source import Range, Source
from daemon.model.releases.task_variables import EnvFile


@dataclass(frozen=True)
class Options:
    """What the command adds to a Compose file."""

    #: further files, which override it.
    overrides: Sequence[str] = ()
    name: str = ""
    #: for a project that has no name of its own; "": that of its folder.
    default_name: str = ""
    profiles: Sequence[str] = ()
    #: services that are enabled whatever their profiles are.
    kept_services: frozenset[str] = frozenset()
    #: (): `.env` beside the file, if there is one.
    env_files: Sequence[str] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    #: no file outside of this folder is read; "": any.
    root: str = ""
    #: the command has no -f, so a project with an override file must say whether that counts.
    must_settle_override: bool = False
    #: the command copies the project's data into volumes.
    adopts: bool = False
    #: a change may leave data behind.
    discards: bool = False


@dataclass(frozen=True)
class Project:
    """The long form of all files together. Keys with the value null are left out."""

    name: str
    #: neither the command nor a file has named it.
    is_named_by_folder: bool
    whole: Value
    environment: Mapping[str, str]
    files: Files
    folder: str
    #: the Compose files that were merged, without those that they include or extend.
    paths: tuple[str, ...]
    #: what Compose would merge into it, if neither -f nor the file says whether that counts.
    unsettled: Beside | None
    #: the services that are left out, each with a profile that would enable it.
    disabled: Mapping[str, str]
    #: by service: the names that its `env_file` takes from `.env`, although `-env-file` gives them other values.
    contradicted: Mapping[str, list[str]]
    #: by service, also those that are missing.
    env_files: Mapping[str, list[EnvFile]]
    #: with which it was loaded.
    options: Options

    @cached_property
    def settings(self) -> dict[str, Any]:
        """The `x-encamp` at the top level."""
        return dict(self.whole.plain().get("x-encamp", {}))

    @property
    def is_spread(self) -> bool:
        """Whether its services may run on different nodes, and so use the private network."""
        return bool(self.settings.get("spread"))

    def section(self, name: str) -> dict[str, Value]:
        """The services, the volumes, and so on."""
        return entries(self.whole, name)


def load(source: Source, options: Options, found: list[Diagnostic]) -> Project:
    """The project of a file. Raises: DiagnosticError."""
    files, folder, outer = Files(options.root), dirname(source.name) or ".", options.environment
    options = replace(options, env_files=options.env_files or chosen_env_files(outer))
    of_files = project_variables(files, folder, options.env_files, outer, found)
    environment = of_files | dict(outer)
    documents = read_yaml(source, found)
    beside = files_beside(source.name, environment)
    counts = _override_setting(documents[-1], environment)
    overrides = beside.before(options.overrides) if counts else options.overrides
    documents += [document for path in overrides for document in read_yaml(files.text(path, None), found)]
    own_name, place = _own_name(documents, options, environment, found)
    name = _usable_name(own_name or options.default_name or Path(folder).resolve().name, place)
    environment["COMPOSE_PROJECT_NAME"] = name
    whole = Assembly(files, environment, folder, found).project(documents)
    disabled = _disabled(whole, options, environment)
    services = entries(whole, "services")
    enabled = {label: service for label, service in services.items() if label not in disabled}
    if not enabled:
        advice = "a Compose file has `services:`, and -profile enables those that have profiles"
        raise DiagnosticError(error("the project has no services", source.whole(), suggestion=advice))
    environments = ServiceEnvironments(
        files, environment, folder, of_files if options.env_files else {}, found
    )
    for label in disabled:
        environments.note_files(services[label])
    resolved = {label: environments.resolved(label, service) for label, service in enabled.items()}
    whole.data["services"].data = resolved
    return Project(
        name=name,
        is_named_by_folder=not own_name,
        whole=whole,
        environment={name: str(text) for name, text in environment.items()},
        files=files,
        folder=folder,
        paths=(source.name, *overrides),
        unsettled=beside if beside.paths and counts is None and not options.overrides else None,
        disabled=disabled,
        contradicted=environments.contradicted,
        env_files=environments.env_files,
        options=options,
    )


def _written(document: Document, *keys: str) -> Value | None:
    """A value that is needed before the files are merged."""
    value = document.value
    for key in keys:
        if not isinstance(value.data, dict) or key not in value.data:
            return None
        value = value.data[key]
    return None if value.data in (None, "") else value


def _override_setting(document: Document, environment: Mapping[str, str]) -> bool | None:
    written = _written(document, "x-encamp", "override")
    return None if written is None else forms.flag(Variables(environment, []).value(written))


def _own_name(
    documents: Sequence[Document], options: Options, environment: Mapping[str, str], found: list[Diagnostic]
) -> tuple[str, Range | None]:
    """The name that the command or a file gives the project, or ""; and where it is written."""
    name = options.name or environment.get("COMPOSE_PROJECT_NAME", "")
    written = [value for document in documents if (value := _written(document, "name")) is not None]
    place = None
    if written and not name:
        name, place = forms.text(Variables(environment, found).value(written[-1])), written[-1].range
        if not name and len(written) > 1:
            forms.refuse(written[-1], "this name is empty", "remove it to keep the earlier one, or use -name")
    return name, place


def _usable_name(name: str, place: Range | None) -> str:
    if usable := re.sub(r"[^a-z0-9_-]", "", name.lower()).lstrip("_-"):
        return usable
    message = f'"{name}" cannot be the name of a project, in which only a-z, 0-9, - and _ count'
    raise DiagnosticError(error(message, place, suggestion="give another with `name:` or -name"))


def _disabled(whole: Value, options: Options, environment: Mapping[str, str]) -> dict[str, str]:
    wanted = {*(options.profiles or map(str.strip, environment.get("COMPOSE_PROFILES", "").split(",")))}
    profiles = {label: each.plain().get("profiles") for label, each in entries(whole, "services").items()}
    return {
        label: own[0]
        for label, own in profiles.items()
        if own and wanted.isdisjoint(["*", *own]) and label not in options.kept_services
    }
