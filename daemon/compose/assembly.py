"""Makes one model of Compose files, with those that they include and extend. Env files and profiles come after this."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from daemon.compose import forms
from daemon.compose.environment import default_env_files, variables_of
from daemon.compose.extensions import KEY, misplaced_settings
from daemon.compose.files import Files
from daemon.compose.forms import Listed, Origin
from daemon.compose.keys import FILE
from daemon.compose.merging import SECTIONS, changed, entries, merged, settled, without, without_nulls
from daemon.compose.variables import Private, Variables
from daemon.compose.yaml_text import Document, Tag, ignored_tag, read_yaml
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import Diagnostic, error, nearest
from daemon.jobspec.source import Range

#: of `extends` and `include`.
_CHAIN_MAX = 16


@dataclass(frozen=True)
class Assembly:
    """The files of the project, or of one `include`. They share a folder and their variables."""

    files: Files
    environment: Mapping[str, str]
    folder: str
    found: list[Diagnostic]
    #: the files that include these.
    chain: tuple[str, ...] = ()
    #: the top-level settings of all included files.
    included_settings: list[Value] = field(default_factory=list)
    #: the interpolated documents of the files that are extended.
    bases: dict[str, list[Document]] = field(default_factory=dict)

    def project(self, documents: Sequence[Document]) -> Value:
        """The long form of all files together. Raises: DiagnosticError."""
        whole = self._model(documents)
        own = {*entries(whole, KEY), "edition", "override"}
        for settings in self.included_settings:
            for key in sorted(settings.data.keys() - own):
                message = f"{KEY}.{key} has no meaning in an included file"
                self.found.append(
                    error(message, settings.keys[key], suggestion="set it in the main file too")
                )
        return whole

    def _model(self, documents: Sequence[Document]) -> Value:
        whole = Value({}, documents[0].value.range, {})
        for document in map(self._interpolated, documents):
            one = self._with_included(self._long(document.value, self.folder), document.tags)
            services = {name: self._extended(one, document.tags, name) for name in entries(one, "services")}
            one = _with_entries(one, "services", services)
            whole = merged(without(whole, document.tags, self.found), one)
            whole = without_nulls(settled(whole, self.found), self.found)
        services = {name: self._with_context(each) for name, each in entries(whole, "services").items()}
        return _with_entries(whole, "services", services)

    def _interpolated(self, document: Document) -> Document:
        value = document.value
        if not isinstance(value.data, dict):
            forms.refuse(value, f"expected a mapping with `services:`, found {value.kind}")
        if {"apiVersion", "kind"} <= value.data.keys():
            forms.refuse(
                value.data["apiVersion"],
                "this is a Kubernetes manifest, which encamp does not read; it takes a Compose file or a job file, and "
                "`encamp help deploy` shows one",
            )
        self.found.extend(misplaced_settings(document))
        return document._replace(value=Variables(self.environment, self.found).value(value))

    def _long(self, value: Value, folder: str) -> Value:
        return forms.apply(FILE, value, Origin(folder, self.environment.get("HOME", "")))

    def _with_context(self, service: Value) -> Value:
        build = service.data.get("build")
        if build is None or "context" in build.data:
            return service
        return changed(service, {"build": changed(build, {"context": Value(self.folder, build.range)})})

    def _with_included(self, one: Value, tags: Sequence[Tag]) -> Value:
        """A file wins over what it includes, and an earlier include over a later one."""
        includes = one.data["include"].data or () if "include" in one.data else ()
        inner_tags = [tag for tag in tags if len(tag.keys) > 1]
        for other in map(self._included, includes):
            for tag in inner_tags:
                if len(tag.keys) == 2 and tag.keys[1] in entries(other, tag.keys[0]):
                    advice = "move it into a later file, and name that with -f or in the include's `path`"
                    self.found.append(ignored_tag(tag.place, "it is in the file with the `include`", advice))
            one = merged(without(other, inner_tags, self.found), one)
        return changed(one, {"include": None})

    def _included(self, include: Value) -> Value:
        wanted = include.plain()
        paths = wanted.get("path") or forms.refuse(include, "an include needs a path")
        if paths[0] in self.chain or len(self.chain) > _CHAIN_MAX:
            forms.refuse(
                include, f"these files include each other in a cycle, or more than {_CHAIN_MAX} deep"
            )
        folder = wanted.get("project_directory") or os.path.dirname(paths[0]) or "."
        env_files = wanted.get("env_file") or default_env_files(self.files, folder, {})
        of_files = variables_of(self.files, env_files, self.environment, self.found)
        sources = [self.files.text(path, include.range) for path in paths]
        self.files.included.update(map(os.path.realpath, paths))
        environment, chain = of_files | dict(self.environment), (*self.chain, paths[0])
        inner = replace(self, environment=environment, folder=folder, chain=chain, bases={})
        other = inner._model([each for source in sources for each in read_yaml(source, self.found)])
        if KEY in other.data:
            self.included_settings.append(other.data[KEY])
        services = {
            name: self._respelt(inner._with_passed_on(service))
            for name, service in entries(other, "services").items()
        }
        other = _with_entries(other, "services", services)
        own_variables = {name: text for name, text in of_files.items() if name not in self.environment}
        for section in ("secrets", "configs"):
            contents = {
                name: _with_content(each, own_variables) for name, each in entries(other, section).items()
            }
            other = _with_entries(other, section, contents)
        return changed(other, dict.fromkeys(other.data.keys() - set(SECTIONS)))

    def _with_passed_on(self, service: Value) -> Value:
        """In Compose, a bare name sees the variables of an included file only if it stands in a list."""
        environment = service.data.get("environment")
        if not isinstance(environment, Listed):
            return service
        passed_on: dict[str, Value | None] = {
            name: Value(Private.passed_on(name, self.environment), each.range)
            for name, each in environment.data.items()
            if each.data is None and name in self.environment
        }
        return changed(service, {"environment": changed(environment, passed_on)})

    def _respelt(self, service: Value) -> Value:
        """A service from another file, with its env files spelt as from this folder."""
        listed = service.data.get("env_file")
        if listed is None or listed.data is None:
            return service
        respelt = []
        for entry in listed.data:
            path, spelling = entry.data["path"].data, entry.data["spelling"].data
            spelling = path if spelling.startswith(("/", "~")) else os.path.relpath(path, self.folder)
            respelt.append(changed(entry, {"spelling": Value(spelling, entry.range)}))
        return changed(service, {"env_file": Value(respelt, listed.range)})

    def _extended(self, one: Value, tags: Sequence[Tag], name: str) -> Value:
        """A service of a document, on top of the chain of those that it extends."""
        service, path = entries(one, "services")[name], ""
        chain = [(service, name, tags)]
        while (extends := service.data.get("extends")) is not None and extends.data is not None:
            if len(chain) > _CHAIN_MAX:
                forms.refuse(
                    extends, f"these services extend each other in a cycle, or more than {_CHAIN_MAX} times"
                )
            wanted = extends.plain()
            path, name = wanted.get("file") or path, wanted.get("service") or ""
            if path:
                one, tags = self._base(path, name, extends.range)
            if name not in (services := entries(one, "services")):
                forms.refuse(extends, f'there is no service "{name}" to extend', nearest(name, services))
            service = self._respelt(services[name]) if path else services[name]
            chain.append((service, name, tags))
        for over, name, tags in reversed(chain[:-1]):
            own = [tag._replace(keys=tag.keys[2:]) for tag in tags if tag.keys[:2] == ("services", name)]
            service = merged(without(service, (tag for tag in own if tag.keys), self.found), over)
        return changed(service, {"extends": None})

    def _base(self, path: str, name: str, place: Range) -> tuple[Value, list[Tag]]:
        """A file that is extended, and its tags. Of its services, only the named one must be valid."""
        if path not in self.bases:
            self.bases[path] = list(
                map(self._interpolated, read_yaml(self.files.text(path, place), self.found))
            )
        whole = Value({}, place, {})
        for value, tags, _ in self.bases[path]:
            services = value.data.get("services")
            if services is not None and isinstance(services.data, dict):
                others = {other: Value(None, place) for other in services.data if other != name}
                only = Value({"services": changed(services, {**others})}, value.range)
                one = self._long(only, os.path.dirname(path) or ".")
                whole = merged(without(whole, tags, self.found), one)
        return settled(whole, self.found), self.bases[path][-1].tags


def _with_entries(whole: Value, section: str, values: Mapping[str, Value]) -> Value:
    return changed(whole, {section: changed(whole.data[section], {**values})}) if values else whole


def _with_content(declared: Value, variables: Mapping[str, str]) -> Value:
    """A secret or a config of an included file. The project will not know that file's `variables`."""
    name = declared.data.get("environment")
    if name is None or name.data not in variables:
        return declared
    return changed(declared, {"environment": None, "content": Value(str(variables[name.data]), name.range)})
