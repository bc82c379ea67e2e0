"""Builds artifacts, templates, secrets, identities and actions from their blocks. Pure."""

from __future__ import annotations

from daemon.jobspec.schema.reader import Fields, Reader
from daemon.model.artifact import Artifact
from daemon.model.template import Action, ChangeScript, Identity, Secret, SecretConfig, Template, TemplateWait


def artifacts(fields: Fields, reader: Reader) -> tuple[Artifact, ...]:
    """All artifact blocks of a task."""
    return tuple(
        Artifact(
            options=reader.text_map(each, "options"),
            headers=reader.text_map(each, "headers"),
            **each.pick("source", "destination", "mode", "chown", "insecure"),
        )
        for each in fields.blocks.get("artifact", [])
    )


def templates(fields: Fields) -> tuple[Template, ...]:
    """All template blocks of a task."""
    return tuple(_template(each) for each in fields.blocks.get("template", []))


def secrets(task: Fields, *outer: Fields) -> tuple[Secret, ...]:
    """All secret blocks of a task, and those of its group and job whose names it does not use itself."""
    found = task.blocks.get("secret", [])
    for layer in outer:
        if inherited := layer.blocks.get("secret"):
            names = {each.label for each in found}
            found = [*found, *(each for each in inherited if each.label not in names)]
    return tuple(map(_secret, found))


def _secret(fields: Fields) -> Secret:
    config = fields.one("config")
    # without an empty config, which older nodes and servers could not be given
    given = SecretConfig(**config.values) if config is not None and any(config.values.values()) else None
    return Secret(name=fields.label, config=given, **fields.pick("provider", "path"))


def identities(fields: Fields) -> tuple[Identity, ...]:
    """The identity blocks of a task. Nomad prints one for every task, which the task does not get: it is left out."""
    keys = ("name", "aud", "env", "file", "filepath", "change_mode", "change_signal")
    found = [Identity(**each.pick(*keys, ttl_ns="ttl")) for each in fields.blocks.get("identity", [])]
    return tuple(each for each in found if each.env or each.file or each.name != Identity().name)


def actions(fields: Fields) -> tuple[Action, ...]:
    """All action blocks of a task."""
    found = fields.blocks.get("action", [])
    return tuple(Action(name=each.label, **each.pick("command", "args")) for each in found)


def _template(fields: Fields) -> Template:
    given = fields.pick(
        "data",
        "source",
        "destination",
        "change_mode",
        "change_signal",
        "env",
        "perms",
        "uid",
        "gid",
        "left_delimiter",
        "right_delimiter",
        "once",
        "rolling",
        "error_on_missing_key",
        splay_ns="splay",
    )
    script, wait = fields.one("change_script"), fields.one("wait")
    return Template(
        change_script=_script(script) if script else None, wait=_quiet(wait) if wait else None, **given
    )


def _script(fields: Fields) -> ChangeScript:
    keys = ("command", "args", "fail_on_error", "run_on_first_render")
    return ChangeScript(**fields.pick(*keys, timeout_ns="timeout"))


def _quiet(fields: Fields) -> TemplateWait:
    return TemplateWait(**fields.pick(min_ns="min", max_ns="max"))
