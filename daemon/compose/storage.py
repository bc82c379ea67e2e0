"""Converts what a service mounts: volumes, paths, files that are sent with the job, configs and secrets."""

from __future__ import annotations

import base64
import json
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from daemon.compose import forms
from daemon.compose.service import Service
from daemon.compose.writer import Writer
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import DiagnosticError, nearest

#: of all files that are sent with one job.
SENT_BYTES_MAX = 512 * 1024
SENT_FILES_MAX = 200


@dataclass
class Needs:
    """What must exist besides the job."""

    #: name of a host volume -> whether it may be created.
    volumes: dict[str, bool] = field(default_factory=dict)
    #: path of a variable -> its items.
    variables: dict[str, dict[str, str]] = field(default_factory=dict, repr=False)
    sent_bytes: int = 0
    sent_files: int = 0


@dataclass
class Storage:
    """The blocks for one service."""

    service: Service
    needs: Needs
    #: label -> the name of the host volume.
    volumes: dict[str, str] = field(default_factory=dict)
    #: kind of block, the entry that it comes from, and its attributes.
    blocks: list[tuple[str, Value, dict[str, Any]]] = field(default_factory=list)
    #: for the driver's `volumes`.
    host_paths: list[str] = field(default_factory=list)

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

    def _declared(self, section: str, entry: Value, name: str) -> dict[str, Any]:
        declared = self.service.project.section(section)
        if name not in declared:
            advice = nearest(name, declared) or f"add it to `{section}:` at the top level"
            forms.refuse(entry, f'the project has no {section[:-1]} "{name}"', advice)
        found: dict[str, Any] = declared[name].plain()
        return found

    def _mount(self, entry: Value, mount: dict[str, Any]) -> None:
        kind, source, target = mount["type"], mount.get("source", ""), mount["target"]
        read_only = mount.get("read_only") or None
        if target in ("/alloc", "/local", "/secrets"):
            message = f"the container cannot start: the task's own directory is mounted at {target}"
            self.service.warn(entry, message, "choose another path")
        if kind == "tmpfs":
            self.blocks.append(
                ("mount", entry, {"type": kind, "target": target, "tmpfs_options": mount.get("tmpfs")})
            )
        elif kind == "volume" and not source:
            self.blocks.append(("mount", entry, {"type": kind, "target": target}))
            message = "an anonymous volume is emptied at every restart and update"
            self.service.warn(entry, message, "use a named volume for data")
        elif kind == "volume":
            self._volume(entry, mount)
        elif kind != "bind" or source.startswith("~") or not source:
            forms.refuse(
                entry,
                f"this mount of the type {kind} is not supported",
                "use a named volume, or an absolute path on the node",
            )
        elif "local" in mount:
            self._sent(entry, mount)
            if not read_only:
                self.service.warn(
                    entry,
                    f"{source} is copied into each allocation, and changes to the copy are lost",
                    "add :ro, or use a named volume for data",
                )
        else:
            options = filter(None, ("ro" if read_only else "", mount.get("bind", {}).get("propagation")))
            self.host_paths.append(f"{source}:{target}:{','.join(options)}".removesuffix(":"))
            is_data = not read_only and not source.endswith(".sock")
            self.service.warn(
                entry,
                f"{source} is a path on the node"
                + ("; a job that moves to another node finds no data there" if is_data else ""),
                'its agent must allow that: plugin "docker" { config { volumes { enabled = true } } }',
            )

    def _volume(self, entry: Value, mount: dict[str, Any]) -> None:
        label, options = mount["source"], mount.get("volume", {})
        declared = self._declared("volumes", entry, label)
        if (
            declared.get("driver", "local") != "local"
            or declared.get("driver_opts")
            or options.get("subpath")
        ):
            advice = (
                "create it with `encamp volume create` or `register`, and declare it with `external: true`"
            )
            forms.refuse(entry, f'the volume "{label}" has a driver, driver_opts or a subpath', advice)
        is_own = not declared.get("external")
        name = declared.get("name") or (f"{self.service.project.name}-{label}" if is_own else label)
        self.volumes[label], self.needs.volumes[name] = name, is_own
        values = {
            "volume": label,
            "destination": mount["target"],
            "read_only": mount.get("read_only") or None,
        }
        self.blocks.append(("volume_mount", entry, values | {"populate": not options.get("nocopy") or None}))

    def _tmpfs(self, entry: Value, text: str) -> None:
        target, _, rest = text.partition(":")
        given = dict(map(forms.assignment, filter(None, rest.split(","))))
        readers = {"size": forms.size, "mode": forms.mode}
        options = {key: read(Value(given[key], entry.range)) for key, read in readers.items() if key in given}
        if others := sorted(given.keys() - {*readers, "rw", "noexec", "nosuid", "nodev"}):
            self.service.warn(entry, f"these options of a tmpfs have no effect: {', '.join(others)}")
        self._mount(entry, {"type": "tmpfs", "target": target, "tmpfs": options})

    def _sent(self, entry: Value, mount: dict[str, Any]) -> None:
        label = re.sub(r"[^a-z0-9]+", "-", Path(mount["local"]).name.lower()).strip("-") or "data"
        advice = (
            f"for data, write `{label}:{mount['target']}`, and add `{label}:` to `volumes:` at the top level"
        )
        folder, before = f"local/{len(self.blocks)}-{label}", len(self.blocks)
        for inner, data, is_program in self.service.project.files.below(mount["local"], entry.range):
            self._file(entry, folder + inner, data, {"perms": "0755" if is_program else None}, advice)
        if len(self.blocks) == before:
            forms.refuse(
                entry,
                f"{mount['local']} is missing or has no files, so it cannot be sent to the node",
                advice,
            )
        self._bind(entry, folder, mount["target"], mount.get("read_only") or None)

    def _file(
        self, entry: Value, destination: str, data: bytes, more: dict[str, Any], advice: str = ""
    ) -> None:
        self.needs.sent_bytes += len(data)
        self.needs.sent_files += 1
        if self.needs.sent_bytes > SENT_BYTES_MAX or self.needs.sent_files > SENT_FILES_MAX:
            limit = f"{SENT_FILES_MAX} files with {SENT_BYTES_MAX // 1024} KB"
            forms.refuse(entry, f"this is too much to send with a job, which takes {limit} in all", advice)
        self.blocks.append(("template", entry, {"destination": destination, **more, **_verbatim(data)}))

    def _bind(self, entry: Value, source: str, target: str, read_only: bool | None) -> None:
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
        self._file(entry, destination, data, _access(grant))
        self._bind(entry, destination, "/" + grant.get("target", name).lstrip("/"), True)

    def _secret(self, entry: Value, grant: dict[str, Any]) -> None:
        """The value goes into a variable that only this group can read. An external one is an item of the job's."""
        name, path = grant.get("source", ""), f"nomad/jobs/{self.service.project.name}"
        data, decoding = self._content("secrets", entry, name), ""
        if data is not None:
            # a path of a variable has no dots
            path += "" if "." in self.service.name else f"/{self.service.name}"
            try:
                text = data.decode()
            except UnicodeDecodeError:
                text, decoding = base64.b64encode(data).decode(), " | base64Decode"
            self.needs.variables.setdefault(path, {})[name] = text
        item = f"index . {json.dumps(name)} | print{decoding}"
        template = f"{{{{ with nomadVar {json.dumps(path)} }}}}{{{{ {item} }}}}{{{{ end }}}}"
        destination = f"secrets/{len(self.blocks)}-secret"
        self.blocks.append(
            ("template", entry, {"destination": destination, **_access(grant), "data": template})
        )
        self._bind(entry, destination, str(Path("/run/secrets", grant.get("target", name))), True)


def _access(grant: dict[str, Any]) -> dict[str, Any]:
    return {"perms": f"{grant.get('mode', 0o444):04o}", "uid": grant.get("uid"), "gid": grant.get("gid")}


def _verbatim(data: bytes) -> dict[str, str]:
    """The attributes of a template that renders exactly these bytes."""
    text = data.decode(errors="replace")
    if not data or "\0" in text or text.encode() != data:
        return {"data": f'{{{{ base64Decode "{base64.b64encode(data).decode()}" }}}}'}
    if "{{" not in text:
        return {"data": text}
    unused = next(word for number in range(len(text)) if (word := f"<unused{number or ''}") not in text)
    return {"left_delimiter": unused, "data": text}
