"""Entry point: makes an `AgentConfig` from paths, -dev and flags, or reports all errors at once.

Theory: layers are applied in order, and a later layer overrides an earlier one: defaults or the -dev preset, then files
in order, then flags. The formats are those of job files: HCL2 first, then the classic dialect; JSON is recognised by
its first character.
"""

import os
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from daemon.config.address_templates import render_addresses
from daemon.config.allowed import ALLOWED_FILE, add_allowed
from daemon.config.audit import audit_settings
from daemon.config.consul import take_consul
from daemon.config.http import HEADERS, HTTP, UI
from daemon.config.merge import Layers, add_fields, add_joined_servers
from daemon.config.nomad_keys import SUPPORT
from daemon.config.options import apply_options
from daemon.config.rules import PluginCheck, check_config, doubtful
from daemon.config.settings import AgentConfig
from daemon.config.tables import AGENT, LOG
from daemon.config.vault import add_vaults, vault_settings, vault_warnings
from daemon.jobspec.body import Block, wrap
from daemon.jobspec.diagnostics import Diagnostic, error, nearest, ordered, render
from daemon.jobspec.driverconfig import check_plugin_config
from daemon.jobspec.read import Document, decode_text, read_plain
from daemon.jobspec.schema.reader import Reader
from daemon.jobspec.schema.values import convert
from daemon.jobspec.source import Source
from daemon.model.errors import InvalidInput

#: settings of -dev, which files and flags can override.
DEV_PRESET: dict[tuple[str, ...], Any] = {
    ("log_level",): "DEBUG",
    ("server", "enabled"): True,
    ("client", "enabled"): True,
    ("client", "gc_interval"): 600_000_000_000,
    ("client", "gc_disk_usage_threshold"): 99,
    ("client", "gc_inode_usage_threshold"): 99,
    ("client", "artifact", "allow_loopback"): True,
    ("client", "ingress", "enabled"): True,
    ("client", "ingress", "address"): "127.0.0.1",
    ("client", "ingress", "http_port"): 8080,
    ("client", "ingress", "https_port"): 8443,
    ("client", "host_volume_roots"): ("/",),
    ("plugin", "raw_exec", "is_set"): True,
    ("plugin", "raw_exec", "config", "enabled"): True,
}


class ConfigErrors(InvalidInput):
    """The configuration is not valid; `diagnostics` has all errors."""

    def __init__(self, diagnostics: list[Diagnostic]) -> None:
        super().__init__("the agent's configuration is not valid:\n\n" + render(diagnostics))
        self.diagnostics = diagnostics


def load_config(
    paths: list[Path],
    *,
    dev: bool = False,
    overrides: Mapping[str, Any] | None = None,
    check_plugin: PluginCheck | None = check_plugin_config,
) -> AgentConfig:
    """Read the configuration.

    `overrides` are flags by dotted key (`data_dir`, `server.enabled`, `client.meta.rack`); they override all files.
    `check_plugin` None: the plugins do not check their settings.

    Raises: ConfigErrors.
    """
    layers = Layers()
    found: list[Diagnostic] = []
    if dev:
        for path, value in DEV_PRESET.items():
            layers.put(path, value, None)
    files, unreadable = collect(paths)
    found += unreadable
    documents = [_read(name, data) for name, data in files]
    if unreadable or any(document.body is None for document in documents):
        # settings in an unreadable file would otherwise be reported as missing
        _refuse([*found, *(each for document in documents for each in document.found)])
    allowed = Layers()
    for (name, _), document in zip(files, documents, strict=True):
        found += _add(allowed if Path(name).name == ALLOWED_FILE else layers, document)
    add_joined_servers(layers)
    for key, value in (overrides or {}).items():
        text = "" if isinstance(value, dict | list | tuple) else str(value)
        layers.put(tuple(key.split(".")), value, Source(f"flag {key}", text).range(0, len(text)))
    found += apply_options(layers)
    if allowed.values:
        add_allowed(layers, allowed)
    found += render_addresses(layers)
    config, problems = build_config(layers, dev=dev)
    found += problems
    failed = any(each.is_error for each in found)
    found += check_config(config, layers, check_plugin if not failed else None)
    _refuse(found)
    # without the lines themselves, which may have the tokens of other products
    ignored = (f"{each.range}: {each.summary}" if each.range else each.summary for each in ordered(found))
    of_vaults = vault_warnings(config.vaults) if config.client.enabled else ()
    return msgspec.structs.replace(config, warnings=(*ignored, *doubtful(config, layers), *of_vaults))


def read_layer(path: Path) -> Layers:
    """What one file sets by itself. Raises: ConfigErrors, OSError."""
    layers = Layers()
    document = _read(str(path), path.read_bytes())
    _refuse(document.found if document.body is None else _add(layers, document))
    return layers


def _refuse(found: list[Diagnostic]) -> None:
    """Stop if there is any error. Raises: ConfigErrors."""
    failures = [each for each in ordered(found) if each.is_error]
    if failures:
        raise ConfigErrors(failures)


def _read(name: str, data: bytes) -> Document:
    source, found = decode_text(data, name)
    # the values of this block refer to each task, as in "${job.id}"
    return (
        Document(source, found=found) if found else read_plain(source, runtime="extra_claims" in source.text)
    )


def _add(layers: Layers, document: Document) -> list[Diagnostic]:
    assert document.body is not None
    reader = Reader(support=SUPPORT)
    body = take_consul(layers, document.body, reader)
    fields = reader.block(AGENT, Block("configuration", document.source.whole(), [], body), ())
    add_fields(layers, fields, reader)
    add_vaults(layers, fields, reader)
    return [*document.found, *map(_without_secret, reader.found)]


def _without_secret(found: Diagnostic) -> Diagnostic:
    """The diagnostic without its line of the file, if that has a key of Nomad's gossip."""
    if found.range is None or not found.range.source.text.startswith(
        ("encrypt", '"encrypt"'), found.range.start
    ):
        return found
    return replace(found, summary=f"{found.range}: {found.summary}", range=None)


# Finds the configuration files in a list of paths.
#
# Theory: a folder contributes its *.hcl and *.json files, sorted by name. Backup and temporary files of editors are
# skipped.

_SUFFIXES = (".hcl", ".json")


def _is_leftover(name: str) -> bool:
    return name.startswith((".", "#")) or name.endswith(("~", ".swp", "#"))


def collect(paths: list[Path]) -> tuple[list[tuple[str, bytes]], list[Diagnostic]]:
    """(name, content) of all files in order, and errors for what could not be read."""
    found: list[Diagnostic] = []
    files: list[tuple[str, bytes]] = []
    for path in paths:
        try:
            members = [path]
            if path.is_dir():
                entries = sorted(path.iterdir(), key=lambda each: each.name)
                members = [
                    e for e in entries if e.suffix in _SUFFIXES and not _is_leftover(e.name) and e.is_file()
                ]
                if not members:
                    found.append(error(f"the directory {path} contains no *.hcl or *.json file", None))
            files += [(str(member), member.read_bytes()) for member in members]
        except OSError as failure:
            where = failure.filename or path
            found.append(error(f"cannot read {where}: {failure.strerror or failure}", None))
    return files, found


# Builds an `AgentConfig` from layers. Reads only the host's name and core count from the machine.
#
# Theory: a key that no layer sets keeps the struct's default. Values of flags may have any Python type, so they are
# converted with the same tables as values from files.


def build_config(layers: Layers, *, dev: bool) -> tuple[AgentConfig, list[Diagnostic]]:
    """The configuration with defaults filled in, and the errors in flags and ranges."""
    found: list[Diagnostic] = []
    _convert_flags(layers, found)
    for path, value in _derived_defaults(layers, dev=dev).items():
        layers.values.setdefault(path, value)
    log = layers.settings(LOG, (), found)
    headers = {name: value for (name,), value in layers.below(HEADERS)}
    serves_ui = layers.settings(UI, ("ui",), found).serves_ui
    config: AgentConfig = layers.settings(
        AGENT,
        (),
        found,
        dev=dev,
        name=layers.get("name") or socket.gethostname(),
        log=replace(log, level=log.level.upper()),
        http=layers.settings(HTTP, ("http",), found, response_headers=headers, serves_ui=serves_ui),
        audit=audit_settings(layers, found),
        vaults=vault_settings(layers, found),
        plugins={name: _plugin(layers, name) for name in layers.names("plugin")},
    )
    return config, found


def _derived_defaults(layers: Layers, *, dev: bool) -> dict[tuple[str, ...], Any]:
    """The defaults that depend on the machine or on other settings."""
    is_open = dev and not layers.get("acl", "enabled")
    return {
        ("log_format",): "json" if layers.get("log_json") else None,
        ("server", "num_schedulers"): max(1, (os.cpu_count() or 2) - 1),
        ("server", "bootstrap_expect"): 0 if layers.get("server", "retry_join") else None,
        ("server", "jobs_read_all_variables"): is_open,
        ("http", "access"): "open" if is_open else None,
        ("tls", "http"): layers.get("tls", "auto"),
        ("consul", "serve"): dev,
    }


def _plugin(layers: Layers, name: str) -> dict[str, Any]:
    return {rest[0]: value for rest, value in layers.below("plugin", name, "config")}


def _convert_flags(layers: Layers, found: list[Diagnostic]) -> None:
    """Convert flags to the types of their keys. An unknown flag is reported as an error."""
    for path, value in list(layers.values.items()):
        place = layers.places.get(path)
        if place is None or not place.source.name.startswith("flag ") or path[0] == "plugin":
            continue
        if path[:2] == ("client", "meta"):
            if isinstance(value, dict):
                layers.values |= {(*path, str(key)): str(each) for key, each in value.items()}
            continue
        child = AGENT.child(path[0])
        definition = (child and child.block) or AGENT
        key = definition.key(path[-1]) if len(path) <= 2 else None
        if key is None:
            advice = nearest(path[-1], [each.name for each in definition.keys])
            found.append(error(f'there is no setting "{".".join(path)}"', place, suggestion=advice))
            del layers.values[path]
            continue
        try:
            layers.values[path] = convert(key.kind, wrap(value, Source("", "").whole()))
        except ValueError as failure:
            found.append(error(f'"{".".join(path)}": {failure}', place))
            del layers.values[path]
