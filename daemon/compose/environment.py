"""Reads the env files: those with the variables of a project, and those of its services."""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from msgspec.structs import replace

from daemon.compose.files import Files
from daemon.compose.merging import changed
from daemon.compose.variables import Private, read_env_file, read_raw_env_file
from daemon.jobspec.body import Value, wrap
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, DiagnosticKind, error
from daemon.model.releases.task_variables import EnvFile


def chosen_env_files(outer: Mapping[str, str]) -> list[str]:
    """The files that the command's environment names in place of `.env`."""
    return [path for path in outer.get("COMPOSE_ENV_FILES", "").split(",") if path]


def project_variables(
    files: Files, folder: str, chosen: Sequence[str], outer: Mapping[str, str], found: list[Diagnostic]
) -> dict[str, str]:
    """What the chosen files or `.env` assign. Compose's own settings in them hold from their first line on.

    Raises: DiagnosticError.
    """
    first = variables_of(files, chosen or default_env_files(files, folder, outer), outer, [])
    settings = {name: text for name, text in first.items() if name.startswith("COMPOSE_")}
    outer = settings | dict(outer)
    return variables_of(files, chosen or default_env_files(files, folder, outer), outer, found) | settings


def default_env_files(files: Files, folder: str, outer: Mapping[str, str]) -> list[str]:
    """The `.env` of a folder, unless it has none, or the command's environment disables it. Raises: DiagnosticError."""
    disabling = outer.get("COMPOSE_DISABLE_ENV_FILE", "").lower()
    if disabling in ("1", "t", "true"):
        return []
    if disabling not in ("", "0", "f", "false"):
        raise DiagnosticError(error("COMPOSE_DISABLE_ENV_FILE must be true or false", None))
    path = os.path.normpath(f"{folder}/.env")
    # a folder of that name is usually a virtual environment
    return [path] if files.exists(path, None) and not os.path.isdir(path) else []


def variables_of(
    files: Files, paths: Sequence[str], outer: Mapping[str, str], found: list[Diagnostic]
) -> dict[str, str]:
    """What the files assign. A later one wins. Raises: DiagnosticError."""
    values: dict[str, str] = {}
    for path in paths:
        if path != os.devnull:
            assigned = read_env_file(files.env_text(path, None), outer, found, earlier=values)
            values |= files.noted(path, assigned)
    return values


@dataclass(frozen=True)
class ServiceEnvironments:
    """Gives the services of the finished model their environments."""

    files: Files
    #: of the project.
    variables: Mapping[str, str]
    folder: str
    #: those of the files that the command names in place of `.env`.
    chosen: Mapping[str, str]
    found: list[Diagnostic]
    #: as in `Project`.
    contradicted: dict[str, list[str]] = field(default_factory=dict)
    env_files: dict[str, list[EnvFile]] = field(default_factory=dict)

    def resolved(self, label: str, service: Value) -> Value:
        """The service with `env_file` folded into `environment`, and with the values that its bare names have here.

        Raises: DiagnosticError.
        """
        written = service.plain().get("environment", {})
        own = {name: self._passed_on(name) if text is None else text for name, text in written.items()}
        outer = {name: text for name, text in own.items() if text is not None} | dict(self.variables)
        values: dict[str, str] = {}
        origins: dict[str, str] = {}
        missing: dict[str, bool] = {}
        for entry in _env_files(service):
            assigned, path = self._assigned(entry, outer, values), os.path.abspath(entry.plain()["path"])
            missing[path] = assigned is None
            values |= self.files.noted(path, assigned) if assigned else {}
            origins |= dict.fromkeys(assigned or (), path)
        self.env_files[label] = [
            EnvFile(
                path=self._stored_path(path),
                names=tuple(sorted(name for name in origins.keys() - own.keys() if origins[name] == path)),
                is_missing=is_missing,
            )
            for path, is_missing in missing.items()
        ]
        dot_env = os.path.abspath(f"{self.folder}/.env")
        self.contradicted[label] = [
            name
            for name, text in values.items()
            if name not in own and origins[name] == dot_env and self.chosen.get(name, text) != text
        ]
        environment = {name: Private.of_line(name, text) for name, text in values.items()} | own
        place = service.keys.get("environment", service.range)
        return changed(service, {"env_file": None, "environment": wrap(environment, place)})

    def note_files(self, service: Value) -> None:
        """The env files of a disabled service need not exist or be valid, but they are as secret as the others."""
        for entry in _env_files(service):
            with suppress(DiagnosticError):
                self.files.env_text(entry.plain()["path"], entry.range)

    def _passed_on(self, name: str) -> str | None:
        return Private.passed_on(name, self.variables) if name in self.variables else None

    def _stored_path(self, path: str) -> str:
        return os.fsencode(os.path.relpath(path, self.folder)).decode(errors="replace")

    def _assigned(
        self, entry: Value, outer: Mapping[str, str], earlier: Mapping[str, str]
    ) -> dict[str, str] | None:
        """None: the file is missing."""
        wanted = entry.plain()
        if not self.files.exists(wanted["path"], entry.range):
            if wanted.get("required", True):
                missing = error(
                    f"there is no file {wanted['path']}", entry.range, kind=DiagnosticKind.MISSING_ENV_FILE
                )
                self.found.append(replace(missing, subject=self._stored_path(wanted["path"])))
            return None
        source = self.files.env_text(wanted["path"], entry.range)
        if wanted.get("format") == "raw":
            return read_raw_env_file(source, outer)
        return read_env_file(source, outer, self.found, earlier)


def _env_files(service: Value) -> list[Value]:
    return service.data["env_file"].data if "env_file" in service.data else []
