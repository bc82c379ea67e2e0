"""Gives the copy of another database the login of the container that it now runs in."""

import os
from pathlib import Path

from daemon.model.storage.wal_archive import COPIED, SPOOL
from daemon.postgres.login import Login

_WITHOUT_PASSWORDS = (
    "DO $$ DECLARE name text; BEGIN FOR name IN SELECT rolname FROM pg_authid WHERE rolpassword IS NOT NULL LOOP "
    "EXECUTE format('ALTER ROLE %I PASSWORD NULL', name); END LOOP; END $$"
)


def statements(volume: Path, login: Login) -> str:
    """The SQL for that, one statement a line; "" unless the data is such a copy. The original's passwords go."""
    if not (volume / SPOOL / COPIED).exists():
        return ""
    name, password = map(_literal, login)
    lines = (
        _WITHOUT_PASSWORDS,
        f"DO $$ BEGIN IF to_regrole(quote_ident({name})) IS NULL THEN EXECUTE format('CREATE ROLE %I', {name}); "
        "END IF; END $$",
        f"DO $$ BEGIN EXECUTE format('ALTER ROLE %I LOGIN SUPERUSER PASSWORD %L', {name}, {password}); END $$",
    )
    return "".join(f"{line}\n" for line in lines)


def mark_done(volume: Path) -> None:
    (volume / SPOOL / COPIED).unlink(missing_ok=True)


def _literal(text: str) -> str:
    return "E'" + "".join(f"\\x{byte:02x}" for byte in os.fsencode(text)) + "'"
