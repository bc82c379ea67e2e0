"""Reads policies, roles and tokens. Pure."""

from collections.abc import Iterator
from typing import Any

from daemon.model.security.acl import AclRole, ParsedPolicy, Sealed, TokenStub
from daemon.state.tables import Tables


class AclTables:
    """A view of the tables. Do not keep it, and do not change them."""

    __slots__ = ("_tables", "auth_methods", "binding_rules", "policies", "roles", "tokens")

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        self.policies, self.roles, self.tokens = tables.policies, tables.roles, tables.tokens
        self.auth_methods, self.binding_rules = tables.auth_methods, tables.binding_rules

    @property
    def reset_index(self) -> int:
        """Index of the latest bootstrap; 0: there was none."""
        done = self._tables.bootstrapped.get("")
        return done.modify_index if done is not None else 0

    def role_named(self, name: str) -> AclRole | None:
        return next((role for role in self.roles.values() if role.name == name), None)

    def roles_of(self, token: TokenStub) -> list[AclRole]:
        """The token's roles that still exist."""
        return [role for link in token.roles if (role := self.roles.get(link.id)) is not None]

    def policies_of(self, token: TokenStub) -> list[ParsedPolicy]:
        """The existing policies of a token and of its roles, by name."""
        names = {*token.policies, *(link.name for role in self.roles_of(token) for link in role.policies)}
        return [policy for policy in map(self.policies.get, sorted(names)) if policy is not None]

    def secrets(self) -> Iterator[tuple[str, str, Sealed]]:
        """Table, key and ciphertext of all that needs a root key, besides variables."""
        for table in self._tables.with_secrets:
            rows: Iterator[Any] = table.values()
            yield from ((table.name, table.key_of(row), row.secret) for row in rows if row.secret is not None)
