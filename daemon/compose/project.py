"""Makes one project of Compose files: merges them, and resolves `extends`, `include`, profiles and `env_file`."""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, reduce
from pathlib import Path
from typing import Any

from daemon.compose import forms
from daemon.compose.keys import FILE
from daemon.compose.variables import Private, Variables, read_env_file
from daemon.compose.yaml_text import Replacing, read_yaml
from daemon.jobspec.body import Value, wrap
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, error, nearest, warning
from daemon.jobspec.read import SIZE_MAX_BYTES, decode_text
from daemon.jobspec.source import Range, Source

#: for one project, since files can include each other many times.
READS_MAX = 2000
#: how deeply folders may be nested in a mounted folder.
_DEPTH_MAX = 32


class Files:
    """The file system. With a `root`, only what lies inside it after links are resolved."""

    def __init__(self, root: str = "") -> None:
        self._root = Path(root).resolve() if root else None
        self._reads = 0
        #: the real paths of the Compose files that others include.
        self.included: set[str] = set()
        #: the real paths of the files from which variables were read.
        self.env_files: set[str] = set()
        #: the contents of the Compose files and of those with variables, by their absolute paths.
        self.configuration: dict[str, bytes] = {}

    def _checked(self, path: str, place: Range | None) -> Path:
        self._reads += 1
        if self._reads > READS_MAX or "\0" in path:
            raise DiagnosticError(
                error(f"the project names more than {READS_MAX} files, or a name with NUL", place)
            )
        real = Path(os.path.realpath(path))
        if self._root is not None and not real.is_relative_to(self._root):
            raise DiagnosticError(error(f"{path} points outside the repository", place))
        return real

    def exists(self, path: str, place: Range | None) -> bool:
        """Whether there is a file or a folder. Raises: DiagnosticError."""
        return os.path.exists(self._checked(path, place))

    def data(self, path: str, place: Range | None) -> bytes:
        """The content of a regular file; more than SIZE_MAX_BYTES if it is too large. Raises: DiagnosticError."""
        real = self._checked(path, place)
        try:
            if not real.is_file():
                raise DiagnosticError(error(f"there is no file {path}", place))
            with real.open("rb") as file:
                return file.read(SIZE_MAX_BYTES + 1)
        except OSError as failure:
            raise DiagnosticError(error(f"{path} cannot be read: {failure.strerror}", place)) from None

    def text(self, path: str, place: Range | None, *, is_kept: bool = True) -> Source:
        """A text file. `is_kept`: it is a part of the `configuration`. Raises: DiagnosticError."""
        data = self.data(path, place)
        source, found = decode_text(data, path)
        if found:
            raise DiagnosticError(*found)
        if is_kept:
            self.configuration[os.path.abspath(path)] = data
        return source

    def env_text(self, path: str, place: Range | None) -> Source:
        """A file with variables. Raises: DiagnosticError."""
        source = self.text(path, place)
        self.env_files.add(os.path.realpath(path))
        return source

    def below(
        self, path: str, place: Range, depth: int = 0
    ) -> Iterator[tuple[str, bytes | None, os.stat_result]]:
        """A file, or a folder and all in it: the path below `path`, the content (None for a folder), and its status."""
        real = self._checked(path, place)
        if os.path.isdir(real):
            if depth > _DEPTH_MAX:
                raise DiagnosticError(
                    error(
                        f"{real} is more than {_DEPTH_MAX} folders deep in the mounted one",
                        place,
                        suggestion="remove the link that points back to it, if there is one",
                    )
                )
            try:
                names = sorted(each.name for each in real.iterdir())
            except OSError as failure:
                raise DiagnosticError(error(f"{path} cannot be read: {failure.strerror}", place)) from None
            yield "", None, real.stat()
            for name in names:
                for inner, data, facts in self.below(f"{path}/{name}", place, depth + 1):
                    yield f"/{name}{inner}", data, facts
        elif os.path.exists(real):
            yield "", self.data(path, place), real.stat()


#: of `extends` and `include`.
_CHAIN_MAX = 16
_SECTIONS = ("services", "volumes", "networks", "secrets", "configs")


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
    #: also read the override files that Compose would read.
    finds_overrides: bool = False
    #: the command copies the project's data into volumes.
    adopts: bool = False
    #: a change may leave data behind.
    discards: bool = False


@dataclass(frozen=True)
class Project:
    """The long form of all files together. Keys with the value null are left out."""

    name: str
    whole: Value
    environment: Mapping[str, str]
    files: Files
    folder: str
    #: the files that Compose would merge into it. They often have its volumes and ports.
    unread: tuple[str, ...]
    #: the services that are left out, each with a profile that would enable it.
    disabled: Mapping[str, str]
    #: by service: the names that its `env_file` takes from `.env`, although `-env-file` gives them other values.
    contradicted: Mapping[str, list[str]]
    #: the services that have an `env_file`, even if that is optional and missing.
    with_env_file: tuple[str, ...]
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


def entries(value: Value, key: str) -> dict[str, Value]:
    """A mapping inside a mapping. Its entries without a value are empty mappings."""
    inner = value.data[key].data or {} if key in value.data else {}
    return {name: Value({}, each.range) if each.data is None else each for name, each in inner.items()}


def load(source: Source, options: Options, found: list[Diagnostic]) -> Project:
    """The project of a file. Raises: DiagnosticError."""
    files, folder = Files(options.root), os.path.dirname(source.name) or "."
    of_files = _environment(files, folder, options.env_files, options.environment, found)
    environment = of_files | dict(options.environment)
    sources = [source, *(files.text(each, None) for each in options.overrides)]
    documents = [document for each in sources for document in read_yaml(each)]
    unread = _unread_files(source.name, options.overrides, environment)
    name = options.name or environment.get("COMPOSE_PROJECT_NAME", "")
    for document in reversed(documents):
        if not name and isinstance(document.data, dict) and "name" in document.data:
            name = forms.text(Variables(environment, found).value(document.data["name"]))
    name = re.sub(
        r"[^a-z0-9_-]", "", (name or options.default_name or Path(folder).resolve().name).lower()
    ).lstrip("_-")
    if not name:
        raise DiagnosticError(
            error("the project has no name", source.whole(), suggestion="add `name:`, or use -name")
        )
    environment["COMPOSE_PROJECT_NAME"] = name
    profiles = options.profiles or environment.get("COMPOSE_PROFILES", "").split(",")
    loader = _Loader(files, environment, found, (), chosen=of_files if options.env_files else {})
    whole = loader.project(documents, folder)
    services = {
        label: service
        for label, service in entries(whole, "services").items()
        if label in options.kept_services or _is_enabled(service, profiles)
    }
    for service in services.values():
        for entry in service.data["env_file"].data if "env_file" in service.data else ():
            forms.refuse(entry, f"there is no file {entry.plain()['path']}")
    if not services:
        advice = "a Compose file has `services:`, and -profile enables those that have profiles"
        raise DiagnosticError(error("the project has no services", source.whole(), suggestion=advice))
    disabled = {
        label: service.plain()["profiles"][0]
        for label, service in entries(whole, "services").items()
        if label not in services
    }
    whole.data["services"].data = services
    with_env_file = tuple(sorted(loader.with_env_file & services.keys()))
    return Project(
        name, whole, environment, files, folder, unread, disabled, loader.contradicted, with_env_file, options
    )


def _misspelt_extensions(document: Value) -> Iterator[Diagnostic]:
    """Warnings of keys that are nearly `x-encamp`. Like all unknown keys with `x-`, they have no effect."""
    services = document.data.get("services")
    mappings = [document]
    if services is not None and isinstance(services.data, dict):
        mappings += [service for service in services.data.values() if isinstance(service.data, dict)]
    for mapping in mappings:
        for key, value in mapping.data.items():
            if key.startswith("x-") and key != "x-encamp" and _is_one_slip_from(key.lower(), "x-encamp"):
                place = mapping.keys.get(key, value.range)
                yield warning(f'the key "{key}" is ignored', place, suggestion='did you mean "x-encamp"?')


def _is_one_slip_from(typed: str, word: str) -> bool:
    """Whether at most one letter is missing, added, replaced or misplaced."""
    if abs(len(typed) - len(word)) > 1:
        return False

    def shortened(text: str) -> set[str]:
        return {text, *(text[:at] + text[at + 1 :] for at in range(len(text)))}

    return not shortened(typed).isdisjoint(shortened(word))


def _is_enabled(service: Value, profiles: Sequence[str]) -> bool:
    own = service.plain().get("profiles")
    return not own or "*" in profiles or not set(own).isdisjoint(profiles)


def _unread_files(name: str, overrides: Sequence[str], environment: Mapping[str, str]) -> tuple[str, ...]:
    folder, file = os.path.split(name)
    others = environment.get("COMPOSE_FILE", "").split(environment.get("COMPOSE_PATH_SEPARATOR") or ":")
    if file not in map(os.path.normpath, others):
        usual = (f"{stem}compose.override.{suffix}" for stem in ("", "docker-") for suffix in ("yml", "yaml"))
        is_usual = not overrides and re.fullmatch(r"(docker-)?compose\.ya?ml", file)
        others = [each for each in usual if is_usual and os.path.lexists(os.path.join(folder, each))][:1]
    read = set(map(os.path.abspath, (name, *overrides)))
    return tuple(path for each in others if os.path.abspath(path := os.path.join(folder, each)) not in read)


def _environment(
    files: Files, folder: str, env_files: Sequence[str], outer: Mapping[str, str], found: list[Diagnostic]
) -> dict[str, str]:
    usual = os.path.normpath(f"{folder}/.env")
    values: dict[str, str] = {}
    # a folder of that name is usually a virtual environment
    for path in env_files or ([usual] if files.exists(usual, None) and not Path(usual).is_dir() else []):
        values |= read_env_file(files.env_text(path, None), values | dict(outer), found)
    return values


@dataclass
class _Loader:
    files: Files
    environment: Mapping[str, str]
    found: list[Diagnostic]
    #: the files that include this one.
    chain: tuple[str, ...]
    #: the variables of the files that the command names in place of `.env`.
    chosen: Mapping[str, str] = field(default_factory=dict)
    contradicted: dict[str, list[str]] = field(default_factory=dict)
    with_env_file: set[str] = field(default_factory=set)
    #: files that are extended.
    _bases: dict[str, Value] = field(default_factory=dict)

    def project(self, documents: Sequence[Value], folder: str) -> Value:
        whole = Value({}, documents[0].range, {})
        for document in documents:
            one = self._file(document, folder)
            for name in entries(one, "services"):
                one.data["services"].data[name] = self._extended(one, name, one.range, 0)
            for each in one.data.pop("include").data or () if "include" in one.data else ():
                one = merged(self._included(each), one)
            whole = merged(whole, one)
        whole = _without_nulls(whole)
        for name, service in entries(whole, "services").items():
            if service.plain().get("env_file"):
                self.with_env_file.add(name)
            of_dot_env = self._resolve_environment(service, os.path.abspath(f"{folder}/.env"))
            self.contradicted[name] = [
                key for key, text in of_dot_env.items() if self.chosen.get(key, text) != text
            ]
        return whole

    def _file(self, document: Value, folder: str) -> Value:
        if not isinstance(document.data, dict):
            forms.refuse(document, f"expected a mapping with `services:`, found {document.kind}")
        if {"apiVersion", "kind"} <= document.data.keys():
            forms.refuse(
                document.data["apiVersion"],
                "this is a Kubernetes manifest, which encamp does not read; it takes a Compose file or a job file, and "
                "`encamp help deploy` shows one",
            )
        self.found.extend(_misspelt_extensions(document))
        return forms.apply(FILE, Variables(self.environment, self.found).value(document), folder)

    def _extended(self, whole: Value, name: str, place: Range, depth: int) -> Value:
        services = entries(whole, "services")
        if name not in services:
            raise DiagnosticError(
                error(f'there is no service "{name}" to extend', place, suggestion=nearest(name, services))
            )
        service = services[name]
        extends = service.data.get("extends")
        if extends is None or extends.data is None:
            return service
        if depth > _CHAIN_MAX:
            forms.refuse(
                extends, f"these services extend each other in a cycle, or more than {_CHAIN_MAX} times"
            )
        wanted = extends.plain()
        if path := wanted.get("file"):
            if path not in self._bases:
                documents, folder = read_yaml(self.files.text(path, extends.range)), str(Path(path).parent)
                self._bases[path] = reduce(merged, (self._file(each, folder) for each in documents))
            whole = self._bases[path]
        own = Value(
            {key: each for key, each in service.data.items() if key != "extends"}, service.range, service.keys
        )
        return merged(self._extended(whole, wanted.get("service") or "", extends.range, depth + 1), own)

    def _included(self, include: Value) -> Value:
        wanted = include.plain()
        paths = wanted.get("path") or forms.refuse(include, "an include needs a path")
        if paths[0] in self.chain or len(self.chain) > _CHAIN_MAX:
            forms.refuse(
                include, f"these files include each other in a cycle, or more than {_CHAIN_MAX} deep"
            )
        folder = wanted.get("project_directory") or str(Path(paths[0]).parent)
        of_files = _environment(
            self.files, folder, wanted.get("env_file") or (), self.environment, self.found
        )
        environment = of_files | dict(self.environment)
        documents = [
            document for each in paths for document in read_yaml(self.files.text(each, include.range))
        ]
        self.files.included.update(map(os.path.realpath, paths))
        chain = (*self.chain, paths[0])
        loader = _Loader(self.files, environment, self.found, chain, with_env_file=self.with_env_file)
        other = loader.project(documents, folder)
        return Value(
            {key: each for key, each in other.data.items() if key in _SECTIONS}, other.range, other.keys
        )

    def _passed_on(self, name: str) -> str | None:
        return Private(self.environment[name]) if name in self.environment else None

    def _resolve_environment(self, service: Value, dot_env: str) -> dict[str, str]:
        """Fold `env_file` into `environment`, and give the names without a value that of the command's environment.

        Returns the values that the service gets from the file `dot_env`.
        """
        own = {
            name: self._passed_on(name) if each.data is None else each.data
            for name, each in (
                service.data["environment"].data if "environment" in service.data else {}
            ).items()
        }
        values: dict[str, Any] = {}
        origins: dict[str, str] = {}
        missing = []
        for entry in service.data.pop("env_file").data if "env_file" in service.data else ():
            wanted = entry.plain()
            path = wanted.get("path") or forms.refuse(entry, "an env_file needs a path")
            if self.files.exists(path, entry.range):
                source = self.files.env_text(path, entry.range)
                assigned: Mapping[str, str | None]
                if wanted.get("format") == "raw":
                    lines = (
                        each for each in source.text.split("\n") if "=" in each and not each.startswith("#")
                    )
                    assigned = dict(map(forms.assignment, lines))
                else:
                    assigned = read_env_file(source, values | dict(self.environment), self.found)
                values |= assigned
                origins |= dict.fromkeys(assigned, os.path.abspath(path))
            elif wanted.get("required", True):
                missing.append(entry)
        if missing:
            # they are an error only if the service's profile is enabled
            service.data["env_file"] = Value(missing, service.range)
        values = {name: text if text is None else Private(text) for name, text in values.items()}
        values = {name: each for name, each in (values | own).items() if each is not None}
        service.data["environment"] = wrap(values, service.keys.get("environment", service.range))
        return {name: text for name, text in values.items() if name not in own and origins[name] == dot_env}


def merged(base: Value, over: Value, key: str = "") -> Value:
    """A value of an earlier file, with that of a later one."""
    if isinstance(over, Replacing):
        return over
    if isinstance(base.data, dict) and isinstance(over.data, dict):
        drivers = (
            {repr(each.data["driver"].plain()) for each in (base, over) if "driver" in each.data}
            if key == "logging"
            else ()
        )
        if len(drivers) > 1:
            # the options of one driver mean nothing to another
            return over
        both = {
            name: merged(base.data[name], each, name) for name, each in over.data.items() if name in base.data
        }
        return Value(base.data | over.data | both, over.range, base.keys | over.keys)
    if over.data is None and isinstance(base.data, dict | list) and key not in ("command", "entrypoint"):
        return base
    if (
        isinstance(base.data, list)
        and isinstance(over.data, list)
        and key not in ("command", "entrypoint", "test")
    ):
        return Value(
            list({_identity(key, each): each for each in base.data + over.data}.values()), over.range
        )
    return over


def _identity(key: str, entry: Value) -> str:
    """A later entry of a list replaces the earlier one with the same identity."""
    plain = entry.plain()
    if isinstance(plain, dict) and key in ("volumes", "devices", "secrets", "configs"):
        return os.path.join(
            "/run/secrets" if key == "secrets" else "/", str(plain.get("target") or plain.get("source"))
        )
    if isinstance(plain, dict) and key == "route":
        return repr([(plain.get("host") or "").lower(), plain.get("path") or "/"])
    if isinstance(plain, dict) and key == "ports":
        return repr(
            [plain.get(each) or "" for each in ("host_ip", "published", "target")]
            + [plain.get("protocol") or "tcp"]
        )
    return repr(plain)


def _without_nulls(value: Value, key: str = "") -> Value:
    """Null stays only where it declares a name."""
    if isinstance(value.data, list):
        return Value([_without_nulls(each) for each in value.data], value.range)
    if not isinstance(value.data, dict):
        return value
    declares = key in (*_SECTIONS, "environment", "labels", "depends_on", "args", "ssh")
    data = {
        name: _without_nulls(each, "" if declares else name)
        for name, each in value.data.items()
        if each.data is not None or (declares and not isinstance(each, Replacing))
    }
    return Value(data, value.range, value.keys)
