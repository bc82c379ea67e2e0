"""Reads a folder into resources. The name of a file says what it declares."""

import dataclasses
import graphlib
import os
import re
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from daemon.api.resource import PlainResource
from daemon.cli import job_file, spec_file
from daemon.cli.apply.jobs import DeclaredJob
from daemon.cli.apply.resources import KINDS, NAMED, Key, Named, Resource
from daemon.cli.apply.unread import FILES_MAX, Unread, is_inside, search, top_level
from daemon.cli.apply.volumes import HostVolume, StorageVolume
from daemon.cli.connection.session import Session
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console
from daemon.cli.terminal.text import clean, many
from daemon.cli.uploads.folders import read_folders
from daemon.folders.text import legible_part
from daemon.jobspec.diagnostics import Diagnostic, Severity, render, warning
from daemon.jobspec.parse import ParseResult, parse_job
from daemon.jobspec.read import decode_text
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.security.acl import Policy
from daemon.model.storage.volume import DynamicVolume, VolumeKind
lazy from daemon.cli.compose.facts import cluster_facts
lazy from daemon.cli.compose.provisions import needed
lazy from daemon.compose.facts import ClusterFacts, offline
lazy from daemon.compose.project import Options
lazy from daemon.compose.read import ComposeResult, mounted_paths, read_compose
lazy from daemon.jobspec import policy_file, quota_file, scope_file, volume_file

_SPEC = re.compile(rf"(.+)\.({'|'.join(NAMED)}|volume)\.(?:hcl|json)")
_COMPOSE = re.compile(r"(?:(.+)\.)?(?:docker-)?compose\.ya?ml")
_JOB = re.compile(r"(.+)\.nomad(?:\.hcl|\.json)?")
_JOB_BLOCK = re.compile(r'^([ \t]*)job\s+["\w]', re.MULTILINE)


@dataclass
class Folder:
    """One reading of a folder."""

    path: Path
    settings: Settings
    console: Console
    environment: Mapping[str, str]
    #: the region of the set.
    home: str
    #: the checkout that a watcher follows; no file outside it is read. Empty without -watch.
    root: str = ""
    #: the words of a set's source that stand for `root`.
    origin: str = ""
    commit: str = ""
    #: the region of the files that name none, if that is not `home`.
    region: str = ""
    #: the kinds that are left out, with a warning.
    skipped: tuple[str, ...] = ()
    #: the cluster on which the conversion of Compose projects depends; None where only the keys matter.
    session: Session | None = None
    _errors: list[str] = field(default_factory=list, init=False)
    _warnings: list[Diagnostic] = field(default_factory=list, init=False)
    _left_out: list[Path] = field(default_factory=list, init=False)
    #: the real paths that services write to, with their Compose files.
    _mounted: dict[Path, Path] = field(default_factory=dict, init=False)
    #: the Compose project for which the name of a volume was generated.
    _volume_owners: dict[Key, str] = field(default_factory=dict, init=False)
    _in_place: set[Path] = field(default_factory=set, init=False)
    #: the files and folders that have yielded no resource.
    _passed: list[Path] = field(default_factory=list, init=False)

    def read(self) -> list[Resource]:
        """All resources, in the order of writing. Prints warnings. Raises: InvalidInput, with all errors."""
        found: dict[Key, tuple[Resource, Path]] = {}
        for each, file in self._all():
            for key in each.keys:
                other, where = found.setdefault(key, (each, file))
                # Compose projects may name a volume that another file declares
                if (
                    isinstance(other, HostVolume)
                    and isinstance(each, HostVolume)
                    and (other.beside or each.beside)
                ):
                    found[key] = each.merged(other), where
                elif other is not each:
                    self._errors.append(f"{file}: the {key} is also declared in {where}")
                    break
        for file in self._left_out:
            what = "policies and quotas" if file.suffixes[-2] in (".policy", ".quota") else "such files"
            self.console.warn(clean(f"{file} is left out: {what} need -with-policies"))
        if self._warnings:
            said = render(self._warnings)
            self.console.note(said.replace(f"{self.root}/", "") if self.root else said)
        if self._errors:
            said = "\n".join(self._errors).rstrip()
            raise InvalidInput(
                f"{many(len(self._errors), 'file')} with errors; nothing was applied:\n\n{said}"
            )
        return _ordered([each for key, (each, _) in found.items() if key == each.key])

    def unread(self) -> list[Unread]:
        """What the files that `read` has skipped may declare."""
        return list(search(self._passed, self.root))

    def of_set(self, source: str, region: str, namespace: str) -> Folder | None:
        """The folder of another set, if it is on this machine, or in the checkout of a watcher."""
        path = Path(source)
        if self.root:
            if not f"{source} ".startswith(f"{self.origin} "):
                return None
            path = Path(self.root, source.removeprefix(self.origin).strip())
        if not path.is_absolute() or not is_inside(path, self.root) or not os.path.isdir(path):
            return None
        settings = Settings(region=region, namespace=namespace)
        return dataclasses.replace(
            self, path=path, settings=settings, skipped=(), region=region, session=None
        )

    def survey(self, at_each: Callable[[], None]) -> tuple[set[Key], list[Unread]]:
        """What the folder declares, and what else it may declare. Prints nothing, whatever its errors."""
        keys: set[Key] = set()
        try:
            for each, _ in self._all():
                at_each()
                keys.update(each.keys)
        except InvalidInput as error:
            return keys, [Unread(error.message)]
        return keys, self.unread()

    def _all(self) -> Iterator[tuple[Resource, Path]]:
        self._note_folders_in_place()
        files = [file for file in list(self._files()) if not self._is_data(file)]
        included = {path for file in files for path in self._includes(file)}
        for file in files:
            found = []
            try:
                if not included or os.path.realpath(file) not in included:
                    found = list(self._resources(file))
            except InvalidInput as error:
                self._errors.append(error.message)
            except OSError as error:
                self._errors.append(f"{file} cannot be read: {error.strerror}")
            if not found:
                self._passed.append(file)
            yield from ((each, file) for each in found)

    def _files(self) -> Iterator[Path]:
        """The folder's files, without hidden files and links to folders."""

        def fail(error: OSError) -> None:
            raise InvalidInput(f"the folder {error.filename} cannot be read: {error.strerror}")

        count = 0
        self._check_inside(self.path)
        for folder, below, names in os.walk(self.path, onerror=fail):
            for name in filter(_COMPOSE.fullmatch, names):
                self._note_mounts(Path(folder, name))
            visible = (each for each in below if not each.startswith("."))
            below[:] = sorted(each for each in visible if not self._is_data(Path(folder, each)))
            self._passed += filter(Path.is_symlink, (Path(folder, each) for each in below))
            if not below and all(each.startswith(".") for each in names):
                self._passed.append(Path(folder))
            if (count := count + len(names)) > FILES_MAX:
                raise InvalidInput(
                    f"{self.path} has more than {FILES_MAX} files; name a folder with only the job files"
                )
            yield from (Path(folder, each) for each in sorted(names) if not each.startswith("."))

    def _note_mounts(self, file: Path) -> None:
        """Whoever can upload a file to a service must not declare jobs. No service writes to a watcher's checkout."""
        if not self.root:
            with suppress(InvalidInput, OSError):
                paths = mounted_paths(self._data(file), str(file), self._compose_options(file, ""))
                for path, is_writable in paths.items():
                    if is_writable or file.resolve().parent in path.parents:
                        self._mounted[path] = file

    def _note_folders_in_place(self) -> None:
        """A service may have written to any subfolder of these, even if no file says so any more."""
        if self.session is None or self.root:
            return
        with suppress(PermissionDenied, InvalidInput):
            own = (each for each in self.session.volumes(namespace="*") if each.kind is VolumeKind.FOLDER)
            self._in_place.update(Path(each.host_path) for each in own)

    def _is_data(self, path: Path) -> bool:
        """Whether a service may have written it. A mount with the project's own file in it cannot be told apart."""
        real = Path(os.path.realpath(path))
        files = {self._mounted[each]: each for each in (real, *real.parents) if each in self._mounted}
        if not any(not file.resolve().is_relative_to(mounted) for file, mounted in files.items()):
            if real.parent not in self._in_place or not real.is_dir():
                return False
            self._warnings.append(
                warning(f"{path} is not read: its parent is a project that is mounted in place", None)
            )
        # it may have declared something before it was mounted, which must not be pruned
        self._passed.append(path)
        return True

    def _check_inside(self, path: Path) -> None:
        if not is_inside(path, self.root):
            raise InvalidInput(f"{path} points outside the repository")

    def _data(self, file: Path) -> bytes:
        self._check_inside(file)
        if not file.is_file():
            raise InvalidInput(f"{file} is not a regular file")
        return job_file.read_file(str(file))[1]

    def _resources(self, file: Path) -> Iterator[Resource]:
        if named := _SPEC.fullmatch(file.name):
            if named[2] in self.skipped:
                self._left_out.append(file)
            else:
                yield self._spec(file, named[1], named[2])
        elif named := _COMPOSE.fullmatch(file.name):
            yield from self._compose(file, named[1] or "")
        elif (named := _JOB.fullmatch(file.name)) or (file.suffix == ".hcl" and self._has_job(file)):
            values = file.with_name(f"{named[1] if named else file.stem}.vars.hcl")
            var_files = [(str(values), self._text(values))] if os.path.lexists(values) else []
            data, given = self._data(file), dict(self.environment)
            declared = self._job(
                parse_job(data, filename=str(file), var_files=var_files, environment=given, root=self.root)
            )
            declared.folders = read_folders(declared.job, str(file), self.root)
            declared.job = declared.folders.job
            yield declared

    def _has_job(self, file: Path) -> bool:
        """Whether the file contains a job. A job with errors counts, so that its errors are reported."""
        data = self._data(file)
        source, wrong = decode_text(data, str(file))
        text = legible_part(data) if wrong else source.text
        if "job" not in text or file.name.endswith(".vars.hcl"):
            return False
        indents = _JOB_BLOCK.findall(text)
        if "" in indents:
            return True
        blocks = None if wrong else top_level(source)
        return bool(indents) if blocks is None else "job" in blocks

    def _text(self, file: Path) -> str:
        source, found = decode_text(self._data(file), str(file))
        self._check(found)
        return source.text

    def _check(self, found: Sequence[Diagnostic]) -> None:
        self._warnings += [each for each in found if not each.is_error]
        if errors := [each for each in found if each.is_error]:
            raise InvalidInput(render(errors))

    def _job(self, result: ParseResult) -> DeclaredJob:
        self._check(result.diagnostics)
        assert result.job is not None
        # unlike the options of `job run`, those of the command do not move what names its own place
        given = result.fields.values if result.fields else {}
        namespace = given.get("namespace") or self._namespace
        job = replace(result.job, namespace=namespace, node_pool=result.node_pool, commit=self.commit)
        regions = (
            job.multiregion.names
            if job.multiregion
            else (result.region if result.region != "global" else "",)
        )
        job = replace(job, region=regions[0] or self.settings.region or job.region)
        first, *others = (self._key("job", namespace, job.id, each) for each in regions)
        groups = result.fields.blocks.get("group", ()) if result.fields else ()
        counted = {each.label for each in groups if "count" in each.values}
        uncounted = tuple(each.name for each in job.task_groups if each.name not in counted)
        return DeclaredJob(first, job, result.source, tuple(others), uncounted)

    def _key(self, kind: str, namespace: str, name: str, region: str = "") -> Key:
        return Key(kind, region or self.region, namespace or self._namespace, name).seen_from(self.home)

    @property
    def _namespace(self) -> str:
        return self.settings.namespace if self.settings.namespace not in ("", "*") else "default"

    def _includes(self, file: Path) -> frozenset[str]:
        """The files that are a part of this one's Compose project, and so are not projects themselves."""
        # errors are reported when the file is read for its resources
        with suppress(InvalidInput, OSError):
            if (named := _COMPOSE.fullmatch(file.name)) and "include" in self._text(file):
                return self._read_compose(file, named[1] or "").included
        return frozenset()

    def _read_compose(self, file: Path, name: str) -> ComposeResult:
        options = self._compose_options(file, name)
        return read_compose(self._data(file), str(file), options, self._facts)

    def _compose_options(self, file: Path, name: str) -> Options:
        # one name for all projects of the folder would merge them
        environment = {key: value for key, value in self.environment.items() if key != "COMPOSE_PROJECT_NAME"}
        return Options(default_name=name, environment=environment, root=self.root, must_settle_override=True)

    def _facts(self, namespace: str, name: str) -> ClusterFacts:
        if self.session is None:
            return offline(namespace, name)
        return cluster_facts(self.session, namespace or self._namespace, name)

    def _compose(self, file: Path, name: str) -> Iterator[Resource]:
        result = self._read_compose(file, name)
        if self.root:
            # nobody reads a watcher's warnings in time, and `.env` is rarely committed
            advice = "-watch refuses that: use `encamp env set`, commit a .env, or write ${NAME:-} for an empty value"
            unset = (warning for warning in result.warnings if warning.subject)
            self._check([replace(each, severity=Severity.ERROR, suggestion=advice) for each in unset])
        declared = self._job(result)
        # to Compose, a service without `replicas` has one
        declared.uncounted = ()
        declared.project = plan = result.plan
        assert plan is not None
        is_exposed = any(self._mounted.get(folder) == file for folder in file.resolve().parents)
        if is_exposed and plan.place.directory == str(file.resolve().parent):
            raise InvalidInput(
                f"{file}: a service writes to the folder of this file, so it could declare jobs; add :ro, mount "
                "only a subfolder, or use `encamp job run`"
            )
        if self.root:
            self._check(
                [
                    warning(
                        f"{file}: -watch never builds, so the nodes must have or pull the image {each.image}",
                        None,
                    )
                    for each in plan.builds
                ]
            )
        for volume in plan.generated_names:
            key = self._key("volume", declared.job.namespace, volume)._replace(region=declared.key.region)
            owner = self._volume_owners.setdefault(key, declared.job.id)
            if owner != declared.job.id and volume not in plan.cluster.volumes:
                raise InvalidInput(
                    f'{file}: the project "{owner}" has a volume "{volume}" too; give one of the two another `name`'
                )
        yield from needed(declared.job, plan, declared.key.region, is_pinned_later=True)
        yield declared

    def _spec(self, file: Path, stem: str, kind: str) -> Resource:
        data, name = self._data(file), str(file)
        spec: Any
        if kind == "volume":
            register = bool(re.search(r'^\s*"?(host_path|external_id)\b', self._text(file), re.MULTILINE))
            volume, found = volume_file.read_volume(data, name, new_id=str(uuid.uuid4()), register=register)
            self._check(found)
            assert volume is not None
            if isinstance(volume, DynamicVolume):
                return HostVolume(self._key(kind, volume.namespace, volume.name), volume)
            return StorageVolume(self._key(kind, volume.volume.namespace, volume.volume.id), volume)
        resource = NAMED[kind]
        if isinstance(resource, PlainResource):
            spec, found = spec_file.read_plain(resource, data, name)
            self._check(found)
        elif kind == "notifier":
            spec, found = spec_file.read_notifier(data, name)
            self._check(found)
        elif kind == "policy":
            policy_file.read_policy(data, name)
            spec = Policy(name=stem, rules=self._text(file))
        elif kind == "quota":
            spec = quota_file.read_quota(data, name)
        else:
            spec, found = (scope_file.read_pool if kind == "pool" else scope_file.read_namespace)(data, name)
            self._check(found)
        return Named(Key(kind, "", "", resource.key_of(spec)), spec)


def _ordered(resources: list[Resource]) -> list[Resource]:
    """Sort by kind, with each job after the jobs that it depends on."""
    jobs = {each.key: each for each in resources if isinstance(each, DeclaredJob)}
    first = {key: each.key for each in jobs.values() for key in each.keys}
    graph = {
        key: [first[other] for other in sorted(each.needs) if other in first] for key, each in jobs.items()
    }
    try:
        order = list(graphlib.TopologicalSorter(graph).static_order())
    except graphlib.CycleError:
        # jobs may need each other's groups without a cycle among the groups; the servers refuse a real one
        order = list(jobs)
    others = sorted(
        (each for each in resources if each.key not in jobs), key=lambda each: KINDS.index(each.key.kind)
    )
    # whether a new project fits on this machine is known only once those before it are submitted
    late: dict[Key, list[Resource]] = {key: [] for key in order}
    early = []
    for each in others:
        if isinstance(each, HostVolume) and each.find_own_node is not None:
            late[each.key._replace(kind="job", name=each.job_id)].append(each)
        else:
            early.append(each)
    return [*early, *(each for key in order for each in (*late[key], jobs[key]))]
