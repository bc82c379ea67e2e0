"""The environments of a project, such as staging and production: each is a job with its own files and values."""

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import combinations
from typing import NamedTuple

from daemon.compose import forms
from daemon.compose.extensions import KEY
from daemon.compose.keys import ENVIRONMENT
from daemon.compose.merging import changed, entries
from daemon.compose.variables import Variables
from daemon.compose.yaml_text import Document
from daemon.jobspec.body import Value, wrap
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, error
from daemon.jobspec.source import Range


class Environment(NamedTuple):
    """One entry of `x-encamp.environments`."""

    label: str
    job: str
    #: its job's name does not come from the folder.
    is_named: bool = False
    #: they override the main file.
    files: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    profiles: tuple[str, ...] = ()
    #: for `${...}`, where neither the command nor an env file has them.
    variables: Mapping[str, str] = frozendict()
    branch: str = ""
    context: str = ""
    namespace: str = ""

    def may_be_the_job_of(self, other: Environment) -> bool:
        """A context or a namespace that is not named depends on the laptop, and so may be the other's."""
        places = ((self.context, other.context), (self.namespace, other.namespace))
        return self.job == other.job and not any(
            ours and theirs and ours != theirs for ours, theirs in places
        )


def take_section(document: Document) -> Value | None:
    """Remove the environments from a document. Only the chosen one's variables have to be set."""
    settings = document.value.data.get(KEY) if isinstance(document.value.data, dict) else None
    if settings is None or not isinstance(settings.data, dict):
        return None
    section: Value | None = settings.data.pop("environments", None)
    return section


def read_section(
    section: Value, project: str, folder: str, variables: Mapping[str, str], chosen: str
) -> dict[str, Environment]:
    """By their labels. Raises: DiagnosticError."""
    if not isinstance(section.data, dict) or not section.data:
        forms.refuse(section, "expected the names of environments, each with its settings")
    environments = {}
    for label, written in section.data.items():
        unset: list[Diagnostic] = []
        filled = Variables(variables, unset).value(written)
        if unset and label == chosen:
            raise DiagnosticError(*(error(each.summary, each.range, suggestion=_SET_IT) for each in unset))
        keys = forms.apply(ENVIRONMENT, filled, forms.Origin(folder, variables.get("HOME", ""))).plain() or {}
        environments[label] = Environment(
            label=label,
            job=usable_name(keys.get("name") or f"{project}-{label}", written.range),
            is_named=bool(keys.get("name")),
            files=tuple(keys.get("files") or ()),
            env_files=tuple(keys.get("env_file") or ()),
            profiles=tuple(map(str, keys.get("profiles") or ())),
            variables={name: str(text or "") for name, text in (keys.get("variables") or {}).items()},
            branch=str(keys.get("branch") or ""),
            context=str(keys.get("context") or ""),
            namespace=str(keys.get("namespace") or ""),
        )
    _require_own_jobs(environments, section.range)
    return environments


_SET_IT = "set it in the command's environment, or with -var"


def _require_own_jobs(environments: Mapping[str, Environment], place: Range | None) -> None:
    for one, other in combinations(environments.values(), 2):
        if one.may_be_the_job_of(other):
            message = f'the environments "{one.label}" and "{other.label}" would both be the job "{one.job}"'
            advice = "give one another `name`, or each its own `context` or `namespace`"
            raise DiagnosticError(error(message, place, suggestion=advice))


def choose(environments: Mapping[str, Environment], label: str, name: str) -> Environment | None:
    """The one that -to names; None for a project without any. `name`: of -name. Raises: DiagnosticError."""
    if not (environments or label):
        return None
    if not environments:
        advice = "leave out -to, or add `x-encamp: {environments: {NAME: {}}}` to the main file"
        raise DiagnosticError(error("the project has no environments", None, suggestion=advice))
    if label not in environments:
        message = f'the project has no environment "{label}"' if label else "the project has environments"
        choices = " or ".join(f"`-to {each}`" for each in environments)
        raise DiagnosticError(error(message, None, suggestion=f"choose one with {choices}"))
    chosen = environments[label]
    if name:
        chosen = chosen._replace(job=usable_name(name, None), is_named=True)
        _require_own_jobs({**environments, label: chosen}, None)
    return chosen


def usable_name(name: str, place: Range | None) -> str:
    """What counts of a project's name. Raises: DiagnosticError."""
    if usable := re.sub(r"[^a-z0-9_-]", "", name.lower()).lstrip("_-"):
        return usable
    message = f'"{name}" cannot be the name of a project, in which only a-z, 0-9, - and _ count'
    raise DiagnosticError(error(message, place, suggestion="give another with `name:` or -name"))


def is_for_development(environment: Environment, path: str) -> bool:
    """Whether the path is a `.env` that the environment does not name."""
    named = map(os.path.abspath, environment.env_files)
    return os.path.basename(path) == ".env" and os.path.abspath(path) not in named


def unread_env_files(services: Iterable[Value], environment: Environment, folder: str) -> Iterator[Value]:
    """The required entries of `env_file` that are for development, and whose place no file takes."""
    replaced = os.path.abspath(f"{folder}/.env") if environment.env_files else ""
    for service in services:
        listed = service.data.get("env_file")
        for entry in listed.data if listed is not None else ():
            keys = entry.plain()
            is_unread = is_for_development(environment, keys["path"])
            if is_unread and keys.get("required", True) and os.path.abspath(keys["path"]) != replaced:
                yield entry


def with_own_env_files(whole: Value, environment: Environment, folder: str) -> Value:
    """The project, with the environment's env files in place of its `.env`. A fresh clone may lack them."""
    dot_env = os.path.abspath(f"{folder}/.env")

    def replacements(entry: Value) -> list[Value]:
        keys = entry.plain()
        if os.path.abspath(keys["path"]) == dot_env and is_for_development(environment, dot_env):
            paths = environment.env_files or (keys["path"],)
        elif is_for_development(environment, keys["path"]) or keys["path"] in environment.env_files:
            paths = (keys["path"],)
        else:
            return [entry]
        return [wrap(keys | {"path": path, "required": False}, entry.range) for path in paths]

    def with_files(service: Value) -> Value:
        if (listed := service.data.get("env_file")) is None:
            return service
        files = [each for entry in listed.data for each in replacements(entry)]
        return changed(service, {"env_file": Value(files, listed.range)})

    services = {label: with_files(service) for label, service in entries(whole, "services").items()}
    return changed(whole, {"services": changed(whole.data["services"], {**services})}) if services else whole
