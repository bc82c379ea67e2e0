"""Keeps the password of POSTGRES_USER at POSTGRES_PASSWORD, which the image itself reads only for a new volume.

Theory: a password that somebody has set with ALTER ROLE must stay. So the comment of encamp's role has a digest of the
verifier that was last seen to be the variable's, and only that verifier is replaced. Its salt is secret, so the comment
tells nothing about the password.
"""

import hashlib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

lazy import psycopg
lazy from psycopg import sql

from daemon.postgres import roles


class Login(NamedTuple):
    user: str
    password: str


def read_login() -> Login:
    """As the official entrypoint does. Its files may be only for root."""
    return Login(_setting("POSTGRES_USER") or "postgres", _setting("POSTGRES_PASSWORD"))


def _setting(name: str) -> str:
    file = os.environ.get(f"{name}_FILE")
    return Path(file).read_text().rstrip("\n") if file else os.environ.get(name, "")


def apply_login(login: Login, as_admin: Mapping[str, Any]) -> None:
    """On a primary. If a failover loses the change, the next one repeats it. Raises: psycopg.Error."""
    with psycopg.connect(**as_admin, client_encoding="UTF8") as connection:
        connection.execute("SET TRANSACTION READ WRITE")
        for name, value in (roles.QUIET | {"synchronous_commit": "local"}).items():
            connection.execute("SELECT set_config(%s, %s, false)", [name, value])
        found = connection.execute(
            "SELECT rolpassword, shobj_description(%s::regrole, 'pg_authid') FROM pg_authid WHERE rolname = %s",
            [roles.ADMIN, login.user],
        ).fetchone()
        if not (login.password and found and found[0]):
            return
        verifier, comment = found
        if not roles.is_verifier_of(verifier, login.password):
            if comment != _digest(verifier):
                return
            verifier = connection.pgconn.encrypt_password(
                login.password.encode(), b"", b"scram-sha-256"
            ).decode()
            connection.execute(
                sql.SQL("ALTER ROLE {} PASSWORD {}").format(sql.Identifier(login.user), verifier)
            )
        if comment != _digest(verifier):
            connection.execute(
                sql.SQL("COMMENT ON ROLE {} IS {}").format(sql.Identifier(roles.ADMIN), _digest(verifier))
            )


def _digest(verifier: str) -> str:
    return hashlib.sha256(verifier.encode()).hexdigest()
