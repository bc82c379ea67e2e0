"""Loads a project: finds its variables, files and name, and applies its profiles.

Theory: the steps have the order of Compose's, because most of them do not commute. Each document is interpolated, gets
what it includes, has its `extends` resolved, and is merged into those before it (`assembly`). Profiles then choose
among the services of the result, and their env files are read last (`environment`).
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from os import devnull
from os.path import dirname, exists, realpath
from pathlib import Path
from typing import Any

from daemon.compose import forms
from daemon.compose.assembly import Assembly
from daemon.compose.environment import ServiceEnvironments, chosen_env_files, project_variables
from daemon.compose.environments import (
    Environment,
    choose,
    is_for_development,
    read_section,
    take_section,
    unread_env_files,
    usable_name,
    with_own_env_files,
)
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
    #: one of its environments.
    to: str = ""
    #: for a project that has no name of its own; "": that of its folder.
    default_name: str = ""
    profiles: Sequence[str] = ()
    #: services that are enabled whatever their profiles are.
    kept_services: frozenset[str] = frozenset()
    #: (): `.env` beside the file, if there is one.
    env_files: Sequence[str] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    #: those of its variables that the command line sets.
    given_names: frozenset[str] = frozenset()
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
    #: the entries of `env_file` that its services require, and that its environment leaves out.
    unread_env_files: Sequence[Value]
    #: by their labels, and the one that it is loaded for.
    environments: Mapping[str, Environment]
    target: Environment | None
    #: with which it was loaded.
    options: Options

    @cached_property
    def secret_files(self) -> dict[str, str]:
        """By the name of a secret, the real path of its file."""
        secrets = self.whole.plain().get("secrets", {}).items()
        paths = {name: secret["file"] for name, secret in secrets if secret and "file" in secret}
        return {name: realpath(path) for name, path in paths.items() if "\0" not in path}

    @cached_property
    def settings(self) -> dict[str, Any]:
        """The `x-encamp` at the top level."""
        settings = dict(self.whole.plain().get("x-encamp", {}))
        if self.target is not None and self.target.namespace:
            settings["namespace"] = self.target.namespace
        return settings

    @property
    def is_spread(self) -> bool:
        """Whether its services may run on different nodes, and so use the private network."""
        return bool(self.settings.get("spread"))

    def section(self, name: str) -> dict[str, Value]:
        """The services, the volumes, and so on."""
        return entries(self.whole, name)


def load(source: Source, options: Options, found: list[Diagnostic]) -> Project:
    """The project of a file. Raises: DiagnosticError."""
    folder, outer = dirname(source.name) or ".", options.environment
    documents = read_yaml(source, found)
    environments = _environments(documents, options, folder)
    target = choose(environments, options.to, options.name)
    given = options if target else replace(options, env_files=options.env_files or chosen_env_files(outer))
    if target is None:
        files, options = Files(options.root), given
    else:
        target = target._replace(env_files=(*target.env_files, *options.env_files))
        files, options = Files(options.root, partial(is_for_development, target)), _options_for(target, given)
    of_files = project_variables(files, folder, options.env_files, outer, found)
    environment = {**(target.variables if target else {}), **of_files, **outer}
    beside = files_beside(source.name, environment)
    counts = _override_setting(documents[-1], environment)
    overrides = beside.before(options.overrides) if counts else options.overrides
    documents += [document for path in overrides for document in read_yaml(files.text(path, None), found)]
    own_name, place = _own_name(documents, options, environment, found)
    name = usable_name(own_name or options.default_name or Path(folder).resolve().name, place)
    environment["COMPOSE_PROJECT_NAME"] = name
    whole = Assembly(files, environment, folder, found).project(documents)
    disabled = _disabled(whole, options, environment)
    unread: list[Value] = []
    if target is not None:
        written = (service for label, service in entries(whole, "services").items() if label not in disabled)
        unread += unread_env_files(written, target, folder)
        whole = with_own_env_files(whole, target, folder)
    services = entries(whole, "services")
    enabled = {label: service for label, service in services.items() if label not in disabled}
    if not enabled:
        advice = "a Compose file has `services:`, and -profile enables those that have profiles"
        raise DiagnosticError(error("the project has no services", source.whole(), suggestion=advice))
    of_services = ServiceEnvironments(
        files, environment, folder, of_files if options.env_files else {}, found
    )
    for label in disabled:
        of_services.note_files(services[label])
    resolved = {label: of_services.resolved(label, service) for label, service in enabled.items()}
    whole.data["services"].data = resolved
    return Project(
        name=name,
        is_named_by_folder=not (own_name if target is None else target.is_named),
        whole=whole,
        environment={name: str(text) for name, text in environment.items()},
        files=files,
        folder=folder,
        paths=(source.name, *overrides),
        unsettled=beside if beside.paths and counts is None and not options.overrides else None,
        disabled=disabled,
        env_files=of_services.env_files,
        unread_env_files=unread,
        contradicted=of_services.contradicted,
        environments=environments,
        target=target,
        options=given,
    )


def identify(source: Source, options: Options) -> Environment:
    """The job of a project, and where it is. This needs none of its other files. Raises: DiagnosticError."""
    folder, outer = dirname(source.name) or ".", options.environment
    documents = read_yaml(source, [])
    target = choose(_environments(documents, options, folder), options.to, options.name)
    variables = dict(outer)
    if target is None:
        variables = project_variables(Files(), folder, chosen_env_files(outer), outer, []) | variables
        own_name, place = _own_name(documents, options, variables, [])
        target = Environment(label="", job=usable_name(own_name or Path(folder).resolve().name, place))
    written = _written(documents[-1], "x-encamp", "namespace")
    if written is None or target.namespace:
        return target
    return target._replace(namespace=forms.text(Variables(variables, []).value(written)))


def _environments(documents: Sequence[Document], options: Options, folder: str) -> dict[str, Environment]:
    """They choose the env files, so only the command's variables count in them. Raises: DiagnosticError."""
    section = take_section(documents[-1])
    if section is None:
        return {}
    own_name, _ = _own_name(documents, replace(options, name=""), options.environment, [])
    project = own_name or options.default_name or Path(folder).resolve().name
    environments = read_section(section, project, folder, options.environment, options.to)
    return {
        label: each._replace(is_named=each.is_named or bool(own_name)) for label, each in environments.items()
    }


def _options_for(target: Environment, given: Options) -> Options:
    """An environment's own env file may be missing, as in a fresh clone, because the cluster has its values."""
    env_files = [path for path in target.env_files if path in given.env_files or exists(path)]
    return replace(
        given,
        name=target.job,
        overrides=(*target.files, *given.overrides),
        env_files=env_files or [devnull],
        profiles=given.profiles or target.profiles,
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


def _disabled(whole: Value, options: Options, environment: Mapping[str, str]) -> dict[str, str]:
    wanted = {*(options.profiles or map(str.strip, environment.get("COMPOSE_PROFILES", "").split(",")))}
    profiles = {label: each.plain().get("profiles") for label, each in entries(whole, "services").items()}
    return {
        label: own[0]
        for label, own in profiles.items()
        if own and wanted.isdisjoint(["*", *own]) and label not in options.kept_services
    }
