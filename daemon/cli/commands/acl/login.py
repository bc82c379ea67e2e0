"""`encamp acl auth-method ...` and `encamp acl binding-rule ...`: manage who can log in, and with which rights."""

import sys
from pathlib import Path
from typing import Any

import click
from msgspec.structs import replace

from daemon.api import login as api
from daemon.cli import resources
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import DURATION
from daemon.cli.framework import Decorator, command, json_option, option, option_group
from daemon.cli.terminal.text import Report, clean, iso, pairs, table
from daemon.jobspec.auth_config import plain_method, read_config
from daemon.model.base import NS_PER_S
from daemon.model.security.login import AuthMethod, AuthMethodStub, BindingRule
from daemon.model.text import text_of

_TTL_S_MAX = 10**9


def given_text(value: str) -> str:
    """The value of an option; `-` stands for standard input, and `@FILE` for the content of a file."""
    if value != "-" and not value.startswith("@"):
        return value
    if value == "-":
        return text_of("standard input", sys.stdin.buffer.read())
    return text_of(value[1:], Path(value[1:]).read_bytes())


def _choice(*words: str) -> click.Choice[str]:
    return click.Choice(words, case_sensitive=False)


def _given(fields: dict[str, Any]) -> dict[str, Any]:
    found = {name: value for name, value in fields.items() if value is not None}
    if not found:
        raise click.UsageError("Give at least one option to change.")
    return found


# ---- auth methods ----


def _method_options(*, required: bool) -> Decorator:
    # fmt: off
    return option_group(
        option("-type", type=_choice("JWT", "OIDC"), required=required,
               help="JWT for programs, or OIDC for people with a browser."),
        option("-max-token-ttl", "ttl_s", type=DURATION, required=required, help="Lifetime of the tokens."),
        option("-token-locality", type=_choice("local", "global"), required=required,
               help="Whether the tokens are valid in one region or in all."),
        option("-token-name-format", metavar="TEXT",
               help="Name of the tokens, which can contain ${value.NAME}, ${auth_method_name} and "
               "${auth_method_type}."),
        option("-default/-no-default", "default", default=None, help="Make this the default for `encamp login`."),
        option("-config", metavar="JSON", required=required,
               help="The configuration; @FILE reads a file, and - reads standard input."),
        json_option,
    )
    # fmt: on


def _put_method(session: Session, before: AuthMethod, fields: dict[str, Any], as_json: bool) -> None:
    fields = _given(fields)
    if "ttl_s" in fields:
        fields["max_token_ttl_ns"] = round(min(fields.pop("ttl_s"), _TTL_S_MAX) * NS_PER_S)
    if "config" in fields:
        fields["config"] = read_config(given_text(fields["config"]))
    method = session.call(api.AUTH_METHOD_PUT, auth_method=replace(before, **fields)).auth_method
    _show_method(session, method, as_json)


def _show_method(session: Session, method: AuthMethod, as_json: bool) -> None:
    plain = plain_method(method)
    if as_json:
        session.console.json(plain)
        return
    items = [
        ("Name", method.name),
        ("Type", method.type),
        ("Locality", method.token_locality),
        ("Max Token TTL", plain["MaxTokenTTL"]),
        ("Token Name Format", method.token_name_format),
        ("Default", _text(method.default)),
        ("Create Index", str(method.create_index)),
        ("Modify Index", str(method.modify_index)),
    ]
    session.console.lines(pairs(items))
    config = [
        (key, _text(value))
        for key, value in plain["Config"].items()
        if value and value != "0s" and (key != "OIDCEnablePKCE" or method.type == "OIDC")
    ]
    session.console.section("Auth Method Config", pairs(config))


def _text(value: Any) -> str:
    if isinstance(value, dict):
        return "; ".join(f"{{{key}: {each}}}" for key, each in value.items())
    if isinstance(value, list):
        return ",".join(map(_text, value))
    if isinstance(value, bool):
        return str(value).lower()
    return "<PEM; -json shows it>" if "-----BEGIN" in value else str(value)


@command(
    "create",
    example="encamp acl auth-method create -name ci -type JWT -max-token-ttl 15m \\\n"
    "  -token-locality local -config @ci.json",
)
@option("-name", metavar="NAME", required=True, help="Name of the auth method.")
@_method_options(required=True)
@with_session
def method_create(session: Session, /, name: str, as_json: bool, **fields: Any) -> None:
    """Create an auth method, or replace the one with this name. `encamp help login` describes the configuration."""
    _put_method(session, AuthMethod(name=name), fields, as_json)


@command("update", example="encamp acl auth-method update -max-token-ttl 30m ci")
@resources.name_argument(api.AUTH_METHODS)
@_method_options(required=False)
@with_session
def method_update(session: Session, /, name: str, as_json: bool, **fields: Any) -> None:
    """Change an auth method. -config replaces the whole configuration."""
    _put_method(session, session.call(api.AUTH_METHOD_GET, name=name).auth_method, fields, as_json)


@command("info", example="encamp acl auth-method info ci")
@resources.name_argument(api.AUTH_METHODS)
@json_option
@with_session
def method_info(session: Session, name: str, as_json: bool) -> None:
    """Show an auth method, without its client secret."""
    _show_method(session, session.call(api.AUTH_METHOD_GET, name=name).auth_method, as_json)


def _method_table(methods: list[AuthMethodStub]) -> Report:
    rows = [(each.name, each.type, _text(each.default)) for each in methods]
    return table(["Name", "Type", "Default"], rows) if rows else ["No auth methods"]


method_list = resources.list_command(
    api.AUTH_METHODS, _method_table, "List the auth methods. This needs no token."
)


method_delete = resources.delete_command(
    api.AUTH_METHODS,
    "Delete an auth method with its binding rules. Its tokens stay valid until they expire.",
    example="ci",
    done="Deleted the auth method {} and its binding rules",
)


# ---- binding rules ----


def _rule_options(*, required: bool) -> Decorator:
    # fmt: off
    return option_group(
        option("-description", metavar="TEXT", help="A human-readable description."),
        option("-selector", metavar="EXPRESSION",
               help="Condition on the claims, such as 'web in list.groups'. '*' matches every login."),
        option("-bind-type", type=_choice("role", "policy", "management"), required=required,
               help="What the rule grants."),
        option("-bind-name", metavar="NAME",
               help="Name of the role or policy, which can contain ${value.NAME}."),
        json_option,
    )
    # fmt: on


def _put_rule(session: Session, before: BindingRule, fields: dict[str, Any], as_json: bool) -> None:
    fields = _given(fields)
    if fields.get("bind_type") == "management":
        fields.setdefault("bind_name", "")
    rule = session.call(api.BINDING_RULE_PUT, binding_rule=replace(before, **fields)).binding_rule
    _show_rule(session, rule, as_json)


def _show_rule(session: Session, rule: BindingRule, as_json: bool) -> None:
    items = [
        ("ID", rule.id),
        ("Description", rule.description),
        ("Auth Method", rule.auth_method),
        ("Selector", rule.selector),
        ("Bind Type", rule.bind_type),
        ("Bind Name", rule.bind_name),
        ("Create Time", iso(rule.create_time_ns)),
        ("Modify Time", iso(rule.modify_time_ns)),
        ("Create Index", str(rule.create_index)),
        ("Modify Index", str(rule.modify_index)),
    ]
    session.show(rule, pairs(items), as_json=as_json)


@command(
    "create",
    example="encamp acl binding-rule create -auth-method sso -bind-type role \\\n"
    "  -bind-name web -selector 'web in list.groups'",
)
@option("-auth-method", metavar="NAME", required=True, help="The auth method of the rule.")
@_rule_options(required=True)
@with_session
def rule_create(session: Session, /, auth_method: str, as_json: bool, **fields: Any) -> None:
    """Create a binding rule. A login gets the roles and policies of all rules that match it."""
    _put_rule(session, BindingRule(auth_method=auth_method), fields, as_json)


@command("update", example="encamp acl binding-rule update -bind-name web-admin ID")
@click.argument("id_", metavar="ID")
@_rule_options(required=False)
@with_session
def rule_update(session: Session, /, id_: str, as_json: bool, **fields: Any) -> None:
    """Change a binding rule. Existing tokens keep their roles and policies."""
    _put_rule(session, session.call(api.BINDING_RULE_GET, id=id_).binding_rule, fields, as_json)


@command("info", example="encamp acl binding-rule info ID")
@click.argument("id_", metavar="ID")
@json_option
@with_session
def rule_info(session: Session, id_: str, as_json: bool) -> None:
    """Show a binding rule."""
    _show_rule(session, session.call(api.BINDING_RULE_GET, id=id_).binding_rule, as_json)


def _rule_table(rules: list[BindingRule]) -> Report:
    rows = [
        (
            each.id,
            each.description,
            each.auth_method,
            f"{each.bind_type} {each.bind_name}".strip(),
            each.selector,
        )
        for each in rules
    ]
    header = ["ID", "Description", "Auth Method", "Grants", "Selector"]
    return table(header, rows) if rows else ["No binding rules"]


rule_list = resources.list_command(api.BINDING_RULES, _rule_table, "List the binding rules.")


@command("delete", example="encamp acl binding-rule delete ID")
@click.argument("id_", metavar="ID")
@with_session
def rule_delete(session: Session, id_: str) -> None:
    """Delete a binding rule. Existing tokens keep their roles and policies."""
    session.call(api.BINDING_RULE_DELETE, id=id_)
    session.console.line(f"Deleted the binding rule {clean(id_)}")
