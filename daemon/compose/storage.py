"""Converts what a service mounts: volumes, paths, files that are sent with the job, configs and secrets.

Without a cluster, the result is a job file that stands alone: it has the sent files, and reads secrets from variables.
"""

import hashlib
import json
import os
import re
import stat
import zlib
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from daemon.compose import forms
from daemon.compose.folders import Filling, Home
from daemon.compose.leaks import check_mounted
from daemon.compose.plan import ProjectPlan
from daemon.compose.service import Service
from daemon.compose.unsaved import backup_advice, may_be_covered
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import DiagnosticError, nearest
from daemon.jobspec.writer import Writer, literal
from daemon.model.releases.enclosure import SentFile
from daemon.model.releases.encrypted_files import SENT_BYTES_MAX, SENT_FILES_MAX, Item, verbatim
from daemon.model.storage.local_data import OF_THE_SYSTEM
from daemon.model.storage.mounts import Mount, MountKind
from daemon.model.storage.seeds import mount_blocks, sent_digests
from daemon.model.template import project_secret_path


def allowing(paths: list[str]) -> str:
    """The lines of an agent's configuration that allow these host paths."""
    return f'plugin "docker" {{\n  config {{\n    volumes {{ allowed_paths = {literal(paths)} }}\n  }}\n}}'


@dataclass
class Storage:
    """The blocks for one service."""

    service: Service
    plan: ProjectPlan
    #: label -> the name of the host volume.
    volumes: dict[str, str] = field(default_factory=dict)
    #: kind of block, the entry that it comes from, and its attributes.
    blocks: list[tuple[str, Value, dict[str, Any]]] = field(default_factory=list)
    #: for the driver's `volumes`.
    host_paths: list[str] = field(default_factory=list)
    #: the host paths that not every node has.
    data_paths: list[str] = field(default_factory=list)
    writes_host_paths: bool = False

    def read(self) -> None:
        """Convert all entries."""
        for key, convert in (
            ("volumes", self._mount),
            ("tmpfs", self._tmpfs),
            ("configs", self._config),
            ("secrets", self._secret),
        ):
            for entry in self.service.listed(key):
                try:
                    convert(entry, entry.plain())
                except DiagnosticError as failure:
                    self.service.found += failure.diagnostics

    def write(self, out: Writer, *kinds: str) -> None:
        """Write the blocks of these kinds."""
        for kind, entry, values in self.blocks:
            if kind in kinds:
                with out.block(kind, place=entry.range):
                    out.set(
                        **{key: each for key, each in values.items() if key not in ("data", "tmpfs_options")}
                    )
                    out.mapping("tmpfs_options", values.get("tmpfs_options") or {})
                    if "data" in values:
                        out.text("data", values["data"])

    def _record(self, kind: MountKind, target: str, **facts: Any) -> None:
        self.plan.mounts.append(Mount(service=self.service.name, target=target, kind=kind, **facts))

    def _declared(self, section: str, entry: Value, name: str) -> dict[str, Any]:
        declared = self.service.project.section(section)
        if name not in declared:
            advice = nearest(name, declared) or f"add it to `{section}:` at the top level"
            forms.refuse(entry, f'the project has no {section[:-1]} "{name}"', advice)
        found: dict[str, Any] = declared[name].plain()
        return found

    def _mount(self, entry: Value, mount: dict[str, Any]) -> None:
        kind, source, target = mount["type"], mount.get("source", ""), mount["target"]
        service, plan = self.service, self.plan
        if source.partition("/")[0] == "~" and (home := service.project.environment.get("HOME")):
            source = home + source[1:]
        if kind == "tmpfs":
            self._record(MountKind.TMPFS, target)
            self.blocks.append(
                ("mount", entry, {"type": kind, "target": target, "tmpfs_options": mount.get("tmpfs")})
            )
        elif kind == "volume" and not source:
            self._record(MountKind.ANONYMOUS, target, is_writable=True)
            options = {"no_copy": True} if mount.get("volume", {}).get("nocopy") else None
            self.blocks.append(("mount", entry, {"type": kind, "target": target, "volume_options": options}))
        elif kind == "volume":
            self._volume(entry, mount)
        elif kind != "bind" or source.startswith("~") or not source:
            what = (
                f"the home directory in {source} is unknown"
                if source.startswith("~")
                else f"this mount of the type {kind} is not supported"
            )
            forms.refuse(entry, what, "use a named volume, or an absolute path on the node")
        elif "local" not in mount and self._is_in_folder(source, mount):
            inner = os.path.relpath(source, plan.place.directory)
            self._in_place(entry, mount | {"local": os.path.join(service.project.folder, inner)})
        elif "local" not in mount:
            self._warn_if_copied(entry, source)
            self._host_path(entry, source, mount)
        elif plan.place.directory or plan.place.volume:
            self._in_place(entry, mount)
        elif volume := plan.homes.get(Path(os.path.abspath(mount["local"]))):
            self._in_volume(entry, mount, volume)
        else:
            self._sent(entry, mount)

    def _warn_if_copied(self, entry: Value, source: str) -> None:
        path = Path(os.path.normpath(source))
        is_in_project = path.is_relative_to(os.path.abspath(self.service.project.folder))
        for copied, home in self.plan.homes.items():
            if path.is_relative_to(copied) or (is_in_project and copied.is_relative_to(path)):
                self.plan.bypassing_paths.add(source)
                message = f'{source} does not show what services write to the volume "{home.volume}"'
                self.service.warn(entry, message, "mount it by its relative path")

    def _is_in_folder(self, source: str, mount: dict[str, Any]) -> bool:
        """Whether an absolute path, such as `${PWD}/data`, must be backed up and restored with the project's folder."""
        place = self.plan.place
        if not (place.volume and place.directory) or mount.get("bind", {}).get("propagation"):
            return False
        return Path(os.path.normpath(source)).is_relative_to(place.directory)

    def _in_place(self, entry: Value, mount: dict[str, Any]) -> None:
        place = self.plan.place
        inner = os.path.relpath(mount["local"], self.service.project.folder)
        path = os.path.normpath(os.path.join(place.directory, inner))
        if place.volume:
            # this also keeps the group on the folder's node
            self.volumes[place.volume] = place.volume
            self.plan.volumes[place.volume] = True
        if place.volume and inner.split("/")[0] != "..":
            is_missing = os.path.isdir(place.directory) and not os.path.exists(path)
            if is_missing and not mount.get("bind", {}).get("create_host_path", True):
                forms.refuse(entry, f"{path} is missing, and create_host_path is false")
            subpath = "" if inner == "." else inner
            self._volume_mount(
                entry, mount, place.volume, subpath, selinux_label=mount.get("bind", {}).get("selinux")
            )
            self.plan.originals[self.service.name, mount["target"]] = path
            real = os.path.realpath(mount["local"])
            folder = os.path.realpath(self.service.project.folder)
            if not Path(real).is_relative_to(folder):
                self._check_backup_of_link(entry, mount, real)
                if folder == place.directory:
                    self.plan.link_targets.add(real)
        elif place.directory:
            self._host_path(entry, path, mount)
        else:
            forms.refuse(entry, "the project's folder on its node is unknown", "use an absolute path")

    def _check_backup_of_link(self, entry: Value, mount: dict[str, Any], target: str) -> None:
        """A service uses a registered directory only if it names that."""
        if self._must_be_backed_up(mount):
            advice = f"write {target} in place of this link; that path can be registered as a volume"
            self._refuse_unsaved(entry, mount, advice)

    def _must_be_backed_up(self, mount: dict[str, Any]) -> bool:
        if self.plan.backup is None or mount.get("read_only"):
            return False
        excluded = self.service.project.settings["backup"].get("exclude", ())
        return not any(Path(mount["source"]).is_relative_to(path) for path in excluded)

    def _refuse_unsaved(
        self, entry: Value, mount: dict[str, Any], advice: str, *, is_certain: bool = True
    ) -> None:
        report = self.service.error if is_certain else self.service.warn
        remedy = f"add it to `exclude` of `x-encamp.backup` if it needs none; otherwise {advice}"
        report(entry, f"the data in {mount['source']} is not backed up with the project", remedy)

    def _check_backup(self, entry: Value, mount: dict[str, Any], path: str) -> None:
        """`path`: where the data is on the node; "": in a network share."""
        service, policy = self.service, self.plan.backup
        if policy is None or not self._must_be_backed_up(mount):
            return
        if path:
            advice = backup_advice(path, service.project.name, policy, service.cluster)
        else:
            advice = "back it up on its server; or mount it on the node, and use that path here"
        if advice:
            self._refuse_unsaved(entry, mount, advice, is_certain=not may_be_covered(path, service.cluster))

    def _in_volume(self, entry: Value, mount: dict[str, Any], home: Home) -> None:
        path = Path(os.path.abspath(mount["local"]))
        seed = None if home.filling is Filling.NONE else f"local/seed-{zlib.crc32(home.volume.encode()):08x}"
        if seed and home.filling is Filling.SEED and home.volume not in self.volumes:
            for inner, data, facts in self.service.project.files.below(str(home.path), entry.range):
                check_mounted(self.service, entry, f"{home.path}{inner}")
                self._file(entry, seed + inner, data, _exact_access(facts))
        self._use(home.volume, home.volume, str(home.path), is_own=True)
        self._volume_mount(entry, mount, home.volume, home.subpath(path), seed=seed)
        self.plan.originals[self.service.name, mount["target"]] = str(path)

    def _host_path(self, entry: Value, source: str, mount: dict[str, Any]) -> None:
        target, read_only, bind = mount["target"], mount.get("read_only") or None, mount.get("bind", {})
        if bind.get("create_host_path", True):
            options = filter(None, ("ro" if read_only else "", bind.get("propagation")))
            self.host_paths.append(f"{source}:{target}:{','.join(options)}".removesuffix(":"))
        else:
            self._bind(entry, source, target, read_only)
            self.blocks[-1][2]["bind_options"] = (
                {"propagation": each} if (each := bind.get("propagation")) else None
            )
        self._record(MountKind.HOST_PATH, target, source=os.path.normpath(source), is_writable=not read_only)
        self.writes_host_paths |= not (read_only or OF_THE_SYSTEM.fullmatch(source))
        self.plan.host_paths.add(source)
        self.plan.originals[self.service.name, target] = source
        if not OF_THE_SYSTEM.fullmatch(source):
            self.data_paths.append(source)
            self._check_backup(entry, mount, source)

    def _use(self, label: str, name: str, source: str, *, is_own: bool) -> None:
        """`name`: that of the volume in the cluster. `source`: where Compose has its data."""
        self.volumes[label] = name
        self.plan.volumes[name] = is_own
        self.plan.sources[name] = source

    def _volume_mount(
        self, entry: Value, mount: dict[str, Any], label: str, subpath: str, **more: Any
    ) -> None:
        target = mount["target"]
        read_only = mount.get("read_only") or None
        values = {"volume": label, "destination": target, "read_only": read_only, "subpath": subpath or None}
        self.blocks.append(("volume_mount", entry, values | more))
        self._record(
            MountKind.VOLUME,
            target,
            source=self.volumes[label],
            subpath=subpath,
            is_writable=not read_only,
            is_seeded=bool(more.get("seed")),
        )

    def _own_name(self, declared: dict[str, Any]) -> str:
        """The name that a declaration gives, also in the older form `external: {name: NAME}`."""
        external = declared.get("external")
        return str(declared.get("name") or (isinstance(external, dict) and external.get("name")) or "")

    def _volume(self, entry: Value, mount: dict[str, Any]) -> None:
        label, options = mount["source"], mount.get("volume", {})
        declared = self._declared("volumes", entry, label)
        if declared.get("driver", "local") != "local" or declared.get("driver_opts"):
            self._with_driver(entry, mount, declared)
            return
        is_own = not declared.get("external")
        name, source = (
            self._own_name(declared) or (f"{self.service.project.name}{dash}{label}" if is_own else label)
            for dash in "-_"
        )
        if name != source:
            self.plan.generated_names.add(name)
        elif is_own and not mount.get("read_only"):
            self._refuse_volume_of_others(entry, name)
        self._use(label, name, source, is_own=is_own)
        self.plan.originals[self.service.name, mount["target"]] = source
        subpath = os.path.normpath(options["subpath"]) if options.get("subpath") else ""
        self._volume_mount(
            entry, mount, label, subpath, populate=not (subpath or options.get("nocopy")) or None
        )

    def _refuse_volume_of_others(self, entry: Value, name: str) -> None:
        """A second copy of a project has the same `name`, and would write to the data of the first."""
        cluster = self.service.cluster
        owner = cluster.owners.get(name, "")
        if owner in ("", self.service.project.name) or cluster.is_hidden or cluster.find_job(owner) is None:
            return
        requests = (
            request
            for group in (cluster.job.task_groups if cluster.job else ())
            for request in group.volumes.values()
        )
        if not any(request.source == name for request in requests):
            advice = (
                "remove its `name`, so that each project has its own; to share the data, add `external: true`"
            )
            self.service.error(entry, f'the volume "{name}" belongs to the project "{owner}"', advice)

    def _with_driver(self, entry: Value, mount: dict[str, Any], declared: dict[str, Any]) -> None:
        """Only the engine's own driver, whose options name a directory or a network share."""
        given = declared.get("driver_opts")
        options = {key: str(value) for key, value in given.items()} if isinstance(given, dict) else {}
        is_known = declared.get("driver", "local") == "local" and not mount.get("volume", {}).get("subpath")
        if is_known and options.get("o") == "bind" and options.get("device", "").startswith("/"):
            self._host_path(entry, options["device"], mount | {"bind": {"create_host_path": False}})
        elif is_known and options.get("o") == "bind" and options.get("device"):
            advice = f"use an absolute one, or mount `{options['device']}:{mount['target']}`"
            forms.refuse(entry, f'the device of the volume "{mount["source"]}" is a relative path', advice)
        elif is_known and options.get("type") in ("nfs", "nfs4", "cifs") and options.get("device"):
            # the engine ignores new options for a name that it knows
            name = f"encamp-share-{hashlib.sha256(json.dumps(options, sort_keys=True).encode()).hexdigest()[:16]}"
            values = {
                "type": "volume",
                "source": name,
                "target": mount["target"],
                "readonly": mount.get("read_only"),
            }
            values["volume_options"] = {"driver_config": {"name": "local", "options": options}}
            self.blocks.append(("mount", entry, values))
            self._record(
                MountKind.ENGINE_VOLUME, mount["target"], source=name, is_writable=not mount.get("read_only")
            )
            self._check_backup(entry, mount, "")
        else:
            advice = (
                "mount its folder by an absolute path; or create it with `encamp volume create` or `register`, "
                "and declare it with only `external: true`"
            )
            forms.refuse(entry, f'the volume "{mount["source"]}" has a driver or driver_opts', advice)

    def _tmpfs(self, entry: Value, text: str) -> None:
        target, _, rest = text.partition(":")
        given = dict(map(forms.assignment, filter(None, rest.split(","))))
        readers = {"size": forms.size, "mode": forms.mode}
        options: dict[str, Any] = {
            key: read(Value(given[key], entry.range)) for key, read in readers.items() if key in given
        }
        passed = {"exec", "uid", "gid"}
        if further := [word for word in rest.split(",") if word.partition("=")[0] in passed]:
            options["options"] = ",".join(further)
        if others := sorted(given.keys() - {*readers, *passed, "rw", "noexec", "nosuid", "nodev"}):
            self.service.warn(entry, f"these options of a tmpfs have no effect: {', '.join(others)}")
        self._mount(entry, {"type": "tmpfs", "target": target, "tmpfs": options})

    def _sent(self, entry: Value, mount: dict[str, Any]) -> None:
        service, path, read_only = self.service, mount["local"], mount.get("read_only") or None
        label = re.sub(r"[^a-z0-9]+", "-", Path(path).name.lower()).strip("-") or "data"
        advice = "`x-encamp: {directory: PATH}` keeps relative paths in a folder of the node"
        if os.path.isdir(path) and not read_only:
            advice = f"if it holds data, `job run -adopt` copies it into a volume; or {advice}"
        folder, before = f"local/{len(self.blocks)}-{label}", len(self.blocks)
        try:
            for inner, data, facts in service.project.files.below(path, entry.range):
                check_mounted(service, entry, path + inner)
                # otherwise the job would differ with the user and the umask of each checkout
                is_exact = not (read_only and facts.st_mode & stat.S_IROTH)
                access = _exact_access(facts) if is_exact else _usual_access(facts)
                self._file(entry, folder + inner, data, access, advice)
        except DiagnosticError as failure:
            raise DiagnosticError(
                *(replace(each, suggestion=each.suggestion or advice) for each in failure.diagnostics)
            ) from None
        may_create = mount.get("bind", {}).get("create_host_path", True)
        if len(self.blocks) == before and read_only and may_create and not self._has_sent(mount["target"]):
            service.warn(entry, f"{mount['source']} is missing, so the service gets an empty folder")
            self._file(entry, folder, None, {"perms": "0755"})
        if len(self.blocks) == before:
            forms.refuse(
                entry, f"{path} is missing or has no files, so it cannot be sent to the node", advice
            )
        self._bind(entry, folder, mount["target"], read_only)
        self.plan.originals[service.name, mount["target"]] = os.path.abspath(path)
        if not read_only:
            service.warn(
                entry,
                f"{mount['source']} is copied into each allocation, and changes to the copy are lost",
                f"add :ro, or {advice}",
            )

    def _has_sent(self, target: str) -> bool:
        """Whether the deployed service has files there, which an incomplete checkout must not take away."""
        task = self.plan.cluster.running_tasks.get(self.service.name)
        if task is None:
            return False
        sources = (str(block.get("source")) for block in mount_blocks(task) if block.get("target") == target)
        return any(sent_digests(task, source, {}) for source in sources)

    def _file(
        self, entry: Value, destination: str, data: bytes | None, more: dict[str, Any], advice: str = ""
    ) -> None:
        sizes = self.plan.sent_sizes
        if data is not None:
            sizes.append(len(data))
        if sum(sizes) > SENT_BYTES_MAX or len(sizes) > SENT_FILES_MAX:
            limit = f"{SENT_FILES_MAX} files with {SENT_BYTES_MAX // 1024} KB"
            forms.refuse(entry, f"this is too much to send with a job, which takes {limit} in total", advice)
        content: dict[str, Any]
        if data is None:
            content = {"directory": True}
        elif self.plan.cluster.is_offline:
            content = verbatim(data)
        else:
            content = {"encrypted": True}
            service = self.service
            self.plan.sent.append(
                SentFile(group=service.group, task=service.name, destination=destination, content=data)
            )
        self.blocks.append(("template", entry, {"destination": destination, **more, **content}))

    def _bind(self, entry: Value, source: str, target: str, read_only: bool | None) -> None:
        if not source.startswith("/"):
            self._record(MountKind.SENT if read_only else MountKind.COPY, target, is_writable=not read_only)
        self.blocks.append(
            ("mount", entry, {"type": "bind", "source": source, "target": target, "readonly": read_only})
        )

    def _content(self, section: str, entry: Value, name: str) -> bytes | None:
        """None: it is external."""
        declared, project = self._declared(section, entry, name), self.service.project
        if "file" in declared:
            return project.files.data(declared["file"], entry.range)
        if "environment" in declared and declared["environment"] not in project.environment:
            forms.refuse(
                entry, f'the variable {declared["environment"]} with the value of "{name}" is not set'
            )
        text = (
            project.environment[declared["environment"]]
            if "environment" in declared
            else declared.get("content")
        )
        return None if text is None else text.encode(errors="surrogateescape")

    def _config(self, entry: Value, grant: dict[str, Any]) -> None:
        name = grant.get("source", "")
        data = self._content("configs", entry, name)
        if data is None:
            forms.refuse(entry, f'the config "{name}" is external', "give it a file or a content")
        destination = f"local/{len(self.blocks)}-config"
        self._file(entry, destination, data, _access(grant, self.service.get("user", "")))
        self._bind(entry, destination, "/" + grant.get("target", name).lstrip("/"), True)

    def _secret(self, entry: Value, grant: dict[str, Any]) -> None:
        name, service = grant.get("source", ""), self.service
        declared = self._declared("secrets", entry, name)
        of_job = f"nomad/jobs/{service.project.name}"
        data = self._content("secrets", entry, name) if self._is_here(entry, declared) else None
        content: dict[str, Any]
        if declared.keys().isdisjoint(("file", "environment", "content")):
            content = self._from_variable(Item(of_job, self._own_name(declared) or name))
        elif self.plan.cluster.is_offline:
            # a path of a variable has no dots
            path = of_job if "." in service.group else f"{of_job}/{service.group}"
            self.plan.variables.setdefault(path, []).append(name)
            content = self._from_variable(Item(path, name, is_base64=not _is_text(data or b"")))
        else:
            content = {"encrypted": True, "secret": name}
            if data is not None:
                self.plan.secrets[name] = data
        destination = project_secret_path(len(self.blocks))
        access = _access(grant, service.get("user", ""))
        self.blocks.append(("template", entry, {"destination": destination, **access, **content}))
        self._bind(entry, destination, str(Path("/run/secrets", grant.get("target", name))), True)

    def _from_variable(self, item: Item) -> dict[str, Any]:
        """A changed item restarts the replicas within the disruption budget."""
        return {"data": item.template_text, "rolling": self.service.replicas > 1 or None}

    def _is_here(self, entry: Value, secret: dict[str, Any]) -> bool:
        """Whether this machine has the secret's value. Otherwise the job keeps the one in the cluster."""
        project = self.service.project
        if "file" in secret:
            return project.files.exists(secret["file"], entry.range)
        return "environment" not in secret or secret["environment"] in project.environment


def _is_text(data: bytes) -> bool:
    return data.decode(errors="replace").encode() == data


def _usual_access(facts: os.stat_result) -> dict[str, Any]:
    return {"perms": "0755" if facts.st_mode & stat.S_IXUSR else None}


def _exact_access(facts: os.stat_result) -> dict[str, Any]:
    return {"perms": f"{facts.st_mode & 0o777:04o}", "uid": facts.st_uid, "gid": facts.st_gid}


def _access(grant: dict[str, Any], user: str) -> dict[str, Any]:
    """A file that not everybody may read, and that names no owner, is for the service's `user`."""
    mode, uid, gid = grant.get("mode", 0o444), grant.get("uid"), grant.get("gid")
    user_id = user.partition(":")[0]
    if uid is None and gid is None and not mode & stat.S_IROTH and user_id.isdecimal():
        uid = int(user_id) or None
    return {"perms": f"{mode:04o}", "uid": uid, "gid": gid}
