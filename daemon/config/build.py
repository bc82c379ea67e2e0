"""Builds an `AgentConfig` from layers. Reads only the host's name and core count from the machine.

Theory: a key that no layer sets keeps the struct's default. Values of flags may have any Python type, so they are
converted with the same tables as values from files.
"""

from __future__ import annotations

import os
import socket
from typing import Any

from msgspec.structs import replace

from daemon.config.audit import audit_settings
from daemon.config.http import HEADERS, HTTP, UI
from daemon.config.merge import Layers
from daemon.config.settings import AgentConfig
from daemon.config.tables import AGENT, LOG
from daemon.config.vault import vault_settings
from daemon.jobspec.body import wrap
from daemon.jobspec.diagnostics import Diagnostic, error, nearest
from daemon.jobspec.schema.values import convert
from daemon.jobspec.source import Source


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
