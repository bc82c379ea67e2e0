"""Reads a folder into resources. The name of a file says what it declares."""

from __future__ import annotations

import graphlib
import os
import re
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from daemon.cli import job_file
from daemon.cli.apply.resources import (
    KINDS,
    DeclaredJob,
    HostVolume,
    Key,
    Named,
    Resource,
    StorageVolume,
    needed,
)
from daemon.cli.console import Console
from daemon.cli.settings import Settings
from daemon.cli.text import clean, many
from daemon.jobspec.diagnostics import Diagnostic, render
from daemon.jobspec.parse import ParseResult, parse_job
from daemon.jobspec.read import decode_text
from daemon.model.acl import Policy
from daemon.model.errors import InvalidInput
from daemon.model.volume import DynamicVolume

FILES_MAX = 20_000
_SPEC = re.compile(r"(.+)\.(namespace|pool|policy|quota|volume)\.(?:hcl|json)")
_COMPOSE = re.compile(r"(?:(.+)\.)?(?:docker-)?compose\.ya?ml")
_JOB = re.compile(r"(.+)\.nomad(?:\.hcl|\.json)?")
_JOB_BLOCK = re.compile(rb'^job\s+["\w]', re.MULTILINE)


@dataclass
class Folder:
    """One reading of a folder."""

    path: Path
    settings: Settings
    console: Console
    environment: Mapping[str, str]
    #: no file outside of this folder is read; "": any.
    root: str = ""
    commit: str = ""
    #: the kinds that are left out, with a warning.
    skipped: tuple[str, ...] = ()
    _errors: list[str] = field(default_factory=list)

    def read(self) -> list[Resource]:
        """All resources, in the order in which they are written. Raises: InvalidInput, with all errors."""
        found: dict[Key, tuple[Resource, Path]] = {}
        for file in self._files():
            try:
                for each in self._resources(file):
                    other, where = found.setdefault(each.key, (each, file))
                    # Compose projects may name a volume that another file declares
                    if (
                        isinstance(other, HostVolume)
                        and isinstance(each, HostVolume)
                        and (other.beside or each.beside)
                    ):
                        found[each.key] = (
                            (each, file) if other.spec is None or not each.beside else (other, where)
                        )
                    elif other is not each:
                        raise InvalidInput(f"{file}: the {each.key} is also declared in {where}")
            except InvalidInput as error:
                self._errors.append(error.message)
            except OSError as error:
                self._errors.append(f"{file} cannot be read: {error.strerror}")
        if self._errors:
            said = "\n".join(self._errors).rstrip()
            raise InvalidInput(
                f"{many(len(self._errors), 'file')} with errors; nothing was applied:\n\n{said}"
            )
        return _ordered([each for each, _ in found.values()])

    def _files(self) -> Iterator[Path]:
        """Hidden files and links to folders are left out."""

        def fail(error: OSError) -> None:
            raise InvalidInput(f"the folder {error.filename} cannot be read: {error.strerror}")

        count = 0
        self._check_inside(self.path)
        for folder, below, names in os.walk(self.path, onerror=fail):
            below[:] = sorted(each for each in below if not each.startswith("."))
            if (count := count + len(names)) > FILES_MAX:
                raise InvalidInput(
                    f"{self.path} has more than {FILES_MAX} files; name a folder with only the job files"
                )
            yield from (Path(folder, each) for each in sorted(names) if not each.startswith("."))

    def _check_inside(self, path: Path) -> None:
        if self.root and not Path(os.path.realpath(path)).is_relative_to(os.path.realpath(self.root)):
            raise InvalidInput(f"{path} leads outside of the repository")

    def _data(self, file: Path) -> bytes:
        self._check_inside(file)
        if not file.is_file():
            raise InvalidInput(f"{file} is not a regular file")
        return job_file.read_file(str(file))[1]

    def _resources(self, file: Path) -> Iterator[Resource]:
        if named := _SPEC.fullmatch(file.name):
            if named[2] in self.skipped:
                self.console.warn(clean(f"{file} is left out: policies and quotas need -with-policies"))
            else:
                yield self._spec(file, named[1], named[2])
        elif named := _COMPOSE.fullmatch(file.name):
            yield from self._compose(file, named[1] or "")
        elif (named := _JOB.fullmatch(file.name)) or (
            file.suffix == ".hcl" and _JOB_BLOCK.search(self._data(file))
        ):
            values = file.with_name(f"{named[1] if named else file.stem}.vars.hcl")
            var_files = [(str(values), self._text(values))] if os.path.lexists(values) else []
            data, given = self._data(file), dict(self.environment)
            yield self._job(
                parse_job(data, filename=str(file), var_files=var_files, environment=given, root=self.root)
            )

    def _text(self, file: Path) -> str:
        source, found = decode_text(self._data(file), str(file))
        self._check(found)
        return source.text

    def _check(self, found: tuple[Diagnostic, ...] | list[Diagnostic]) -> None:
        if errors := [each for each in found if each.is_error]:
            raise InvalidInput(render(errors))

    def _job(self, result: ParseResult) -> DeclaredJob:
        self._check(result.diagnostics)
        assert result.job is not None
        # unlike the options of `job run`, those of the command do not move what names its own place
        given = result.fields.values if result.fields else {}
        namespace = given.get("namespace") or self._namespace
        job = replace(result.job, namespace=namespace, node_pool=result.node_pool, commit=self.commit)
        region = (
            job.multiregion.names[0]
            if job.multiregion
            else result.region
            if result.region != "global"
            else ""
        )
        job = replace(job, region=region or self.settings.region or job.region)
        return DeclaredJob(Key("job", region, namespace, job.id), job, result.source)

    @property
    def _namespace(self) -> str:
        return self.settings.namespace if self.settings.namespace not in ("", "*") else "default"

    def _compose(self, file: Path, name: str) -> Iterator[Resource]:
        from daemon.compose.project import Options
        from daemon.compose.read import read_compose

        override = file.with_suffix(f".override{file.suffix}")
        overrides = [str(override)] if os.path.lexists(override) else []
        # one name for all projects of the folder would merge them
        environment = {key: value for key, value in self.environment.items() if key != "COMPOSE_PROJECT_NAME"}
        options = Options(overrides, default_name=name, environment=environment, root=self.root)
        result = read_compose(self._data(file), str(file), options)
        declared = self._job(result)
        yield from needed(declared.job, result.needs)
        yield declared

    def _spec(self, file: Path, stem: str, kind: str) -> Resource:
        from daemon.jobspec import policy_file, quota_file, scope_file, volume_file

        data, name = self._data(file), str(file)
        spec: Any
        if kind == "volume":
            register = re.search(rb'^\s*"?(host_path|external_id)\b', data, re.MULTILINE) is not None
            volume, found = volume_file.read_volume(data, name, new_id=str(uuid.uuid4()), register=register)
            self._check(found)
            assert volume is not None
            if isinstance(volume, DynamicVolume):
                return HostVolume(Key(kind, "", volume.namespace or self._namespace, volume.name), volume)
            return StorageVolume(
                Key(kind, "", volume.volume.namespace or self._namespace, volume.volume.id), volume
            )
        if kind == "policy":
            policy_file.read_policy(data, name)
            spec = Policy(name=stem, rules=self._text(file))
        elif kind == "quota":
            spec = quota_file.read_quota(data, name)
        else:
            spec = (scope_file.read_pool if kind == "pool" else scope_file.read_namespace)(data, name)[0]
        return Named(Key(kind, "", "", spec.name), spec)


def _ordered(resources: list[Resource]) -> list[Resource]:
    """By kind, and each job after those that it depends on."""
    jobs = {each.key: each for each in resources if isinstance(each, DeclaredJob)}
    graph = {
        key: [
            other
            for group in each.job.task_groups
            for dependency in each.job.dependencies(group)
            if (other := key._replace(name=dependency.job)) in jobs and other != key
        ]
        for key, each in jobs.items()
    }
    try:
        order = list(graphlib.TopologicalSorter(graph).static_order())
    except graphlib.CycleError:
        # jobs may need each other's groups without a cycle among the groups; the servers refuse a real one
        order = list(jobs)
    others = sorted(
        (each for each in resources if each.key not in jobs), key=lambda each: KINDS.index(each.key.kind)
    )
    return [*others, *(jobs[key] for key in order)]
