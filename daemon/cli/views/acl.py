"""Policies, roles and tokens. Pure."""

from collections.abc import Sequence

from daemon.api.acl import CheckResponse
from daemon.cli.terminal.text import Cell, Report, Section, Styled, clean, iso, pairs, table, title
from daemon.model.security.acl import MANAGEMENT, AclRole, Policy, PolicyStub, Token, TokenStub


def token_lines(token: Token) -> Report:
    """One token with its secret. Scripts cut the secret from its line, so the widths are Nomad's."""
    is_management = token.type == MANAGEMENT
    items: list[tuple[str, Cell]] = [
        ("Accessor ID", token.accessor_id),
        ("Secret ID", token.secret_id),
        ("Name", token.name),
        ("Type", token.type),
        ("Global", str(token.global_).lower()),
        ("Create Time", iso(token.create_time_ns)),
        ("Expiry Time", iso(token.expiration_time_ns)),
        ("Create Index", str(token.create_index)),
        ("Modify Index", str(token.modify_index)),
        ("Policies", "n/a" if is_management else ", ".join(token.policies)),
        ("Roles", "n/a" if is_management else ", ".join(link.name for link in token.roles)),
    ]
    if token.creators:
        items.append(("Created By", token.creators[0]))
    return pairs(items)


def token_list(tokens: Sequence[TokenStub], now_ns: int) -> Report:
    """The table of tokens, the oldest first."""
    rows = [
        [
            each.name,
            each.type,
            str(each.global_).lower(),
            each.accessor_id,
            str(each.is_expired(now_ns)).lower(),
        ]
        for each in sorted(tokens, key=lambda each: each.create_index)
    ]
    return table(["Name", "Type", "Global", "Accessor ID", "Expired"], rows) if rows else ["No tokens"]


def policy_lines(policy: Policy) -> Report:
    """One policy with the text of its rules."""
    items = [("Name", policy.name), ("Description", policy.description)]
    items += [("Attached To", str(policy.job_acl))] if policy.job_acl is not None else []
    items += [("Create Index", str(policy.create_index)), ("Modify Index", str(policy.modify_index))]
    rules = [clean(line.expandtabs(2)) for line in policy.rules.splitlines()]
    return [*pairs(items), Section(title("Rules"), rules)]


def policy_list(policies: Sequence[PolicyStub]) -> Report:
    rows = [[each.name, each.description, str(each.job_acl or "")] for each in policies]
    return table(["Name", "Description", "Attached To"], rows) if rows else ["No policies"]


def role_lines(role: AclRole) -> Report:
    items = [
        ("ID", role.id),
        ("Name", role.name),
        ("Description", role.description),
        ("Policies", _names(role)),
    ]
    items += [("Create Index", str(role.create_index)), ("Modify Index", str(role.modify_index))]
    return pairs(items)


def role_list(roles: Sequence[AclRole]) -> Report:
    rows = [[each.id, each.name, each.description, _names(each)] for each in roles]
    return table(["ID", "Name", "Description", "Policies"], rows) if rows else ["No roles"]


def _names(role: AclRole) -> str:
    return ", ".join(link.name for link in role.policies)


def verdicts(answer: CheckResponse) -> Report:
    """What a caller may do: sentences for one operation, a table for several."""
    if len(answer.verdicts) == 1:
        [only] = answer.verdicts
        verdict = "is allowed" if only.allowed else "is refused"
        return [
            clean(f"{only.operation} {verdict} for {answer.caller}."),
            clean(f"It needs {only.needs}: {only.reason}."),
        ]
    rows: list[list[Cell]] = [
        [each.operation, Styled("yes", "green") if each.allowed else Styled("no", "red"), each.reason]
        for each in answer.verdicts
    ]
    return [clean(f"For {answer.caller}:"), *table(["Operation", "Allowed", "Reason"], rows)]
