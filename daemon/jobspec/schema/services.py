"""Builds services and checks from their blocks. Pure.

Theory: a check_restart block, `task` and `on_update` of a service are the defaults of its checks.
"""

from __future__ import annotations

from typing import Any

from daemon.jobspec.schema.connect import connect
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.model.service import Check, CheckRestart, Service


def services(fields: Fields, reader: Reader) -> tuple[Service, ...]:
    """All service blocks of a group or task."""
    return tuple(_service(each, reader) for each in fields.blocks.get("service", []))


def _service(fields: Fields, reader: Reader) -> Service:
    given = fields.pick(
        "name", "provider", "tags", "canary_tags", "address", "address_mode", port_label="port"
    )
    # the API's JSON always has a provider, also where the file had none
    nomad_only = fields.values.get("nomad_only", not reader.api and given.get("provider") == "nomad")
    return Service(
        nomad_only=nomad_only,
        connect=connect(fields.one("connect"), reader),
        meta=reader.text_map(fields, "meta"),
        canary_meta=reader.text_map(fields, "canary_meta"),
        checks=tuple(_check(each, fields, reader) for each in fields.blocks.get("check", [])),
        **given,
    )


def _check(fields: Fields, service: Fields, reader: Reader) -> Check:
    given = fields.pick(
        "name",
        "type",
        "address_mode",
        "path",
        "protocol",
        "method",
        "body",
        "tls_skip_verify",
        "tls_server_name",
        "command",
        "args",
        "grpc_service",
        "grpc_use_tls",
        "from_image",
        "expose",
        "success_before_passing",
        "failures_before_critical",
        port_label="port",
        interval_ns="interval",
        timeout_ns="timeout",
    )
    restart = fields.one("check_restart") or service.one("check_restart")
    if task := fields.values.get("task") or service.values.get("task"):
        given["task_name"] = task
    return Check(
        header=_header(fields, reader),
        check_restart=CheckRestart(**restart.pick("limit", "ignore_warnings", grace_ns="grace"))
        if restart
        else None,
        **{**service.pick("on_update"), **fields.pick("on_update"), **given},
    )


def _header(fields: Fields, reader: Reader) -> dict[str, tuple[str, ...]]:
    """Values by name; each is a text or a list of texts."""
    value = fields.free.get("header")
    found: dict[str, tuple[str, ...]] = {}
    for name, each in (value.data if value is not None else {}).items():
        plain: Any = each.plain()
        texts = plain if isinstance(plain, list) else [plain]
        if all(isinstance(text, str) for text in texts):
            found[name] = tuple(texts)
        else:
            reader.report(f'"{name}" in header: a value must be a string or a list of strings', each.range)
    return found
