"""encamp's two roles in the database, and who may use them."""

import base64
import hashlib
import hmac
import os
import re

#: Patroni's superuser.
ADMIN = "encamp_admin"
REPLICATION = "encamp_replication"
#: settings that keep a verifier out of the server's log.
QUIET = {"log_statement": "none", "log_min_error_statement": "panic", "log_min_duration_statement": "-1"}
#: these stand before the user's own rules. Members ask each other's state in the database `postgres`.
ACCESS_RULES = f"""\
local all {ADMIN} scram-sha-256
host all,replication {ADMIN} all reject
local replication {REPLICATION} scram-sha-256
host replication,postgres {REPLICATION} all scram-sha-256
host all {REPLICATION} all reject
"""


def statements(password: str) -> str:
    """The SQL that creates or updates both, one statement a line. It has only a hash of the password."""
    lines = []
    for role, right in ((ADMIN, "SUPERUSER"), (REPLICATION, "REPLICATION")):
        # with exit_on_error, no exception can be caught
        lines.append(f"DO $$ BEGIN IF to_regrole('{role}') IS NULL THEN CREATE ROLE {role}; END IF; END $$")
        lines.append(
            f"ALTER ROLE {role} LOGIN {right} PASSWORD '{_verifier(password, os.urandom(16), 4096)}'"
        )
    lines.append(f"GRANT CONNECT ON DATABASE postgres TO {REPLICATION}")
    lines.append(f"GRANT EXECUTE ON FUNCTION pg_catalog.pg_ls_waldir TO {REPLICATION}")
    return "".join(f"{line}\n" for line in lines)


def is_verifier_of(verifier: str, password: str) -> bool:
    """False for one that is not of SCRAM."""
    found = re.match(r"SCRAM-SHA-256\$(\d+):([^$]+)", verifier)
    return found is not None and verifier == _verifier(password, base64.b64decode(found[2]), int(found[1]))


def _verifier(password: str, salt: bytes, rounds: int) -> str:
    """Source: RFC 5803."""
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, rounds)
    stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    server_key = hmac.digest(salted, b"Server Key", "sha256")
    return f"SCRAM-SHA-256${rounds}:{_text(salt)}${_text(stored_key)}:{_text(server_key)}"


def _text(data: bytes) -> str:
    return base64.b64encode(data).decode()
