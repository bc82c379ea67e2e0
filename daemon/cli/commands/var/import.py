"""`encamp var import`: copies the secrets of Vault, or the keys of Consul, into variables."""

import asyncio
import os
from contextlib import suppress
from pathlib import Path

from daemon.api.variables import VARIABLE_GET, VARIABLE_PUT
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.job_file import read_file
from daemon.cli.migration.secret_stores import Source, VaultTree, consul_export
from daemon.cli.terminal.text import table
from daemon.config.vault import is_url
from daemon.model.errors import Conflict, InvalidInput, NotFound, PermissionDenied
from daemon.model.security.variable import JOBS, check_items, check_path
from daemon.model.security.vault import VaultSettings
from daemon.node.vault.client import Client

INCOMPLETE = 2
_HEADER = ("Path", "Outcome", "Remark")
#: settings -> the variables of the environment from which Vault's own command line reads them.
_ENVIRONMENT = {
    "address": "VAULT_ADDR", "namespace": "VAULT_NAMESPACE", "ca_file": "VAULT_CACERT", "ca_path": "VAULT_CAPATH",
    "cert_file": "VAULT_CLIENT_CERT", "key_file": "VAULT_CLIENT_KEY", "tls_server_name": "VAULT_TLS_SERVER_NAME",
}  # fmt: skip


@command(
    "import",
    example="VAULT_ADDR=https://vault.example.com:8200 encamp var import -vault kv\n"
    "consul kv export shop/ | encamp var import -consul - -job shop",
)
@option("-vault", "tree", default="", metavar="PATH", help="A key-value mount of Vault, or a path in one.")
@option("-consul", "file", default="", metavar="FILE", help="The output of `consul kv export`; - is stdin.")
@option("-job", "jobs", multiple=True, metavar="JOB", help="A job that may read all these variables.")
@option("-force", is_flag=True, help="Overwrite the items that exist with other values.")
@option("-dry-run", "is_dry", is_flag=True, help="Only list what would be copied.")
@json_option
@with_session
def import_(
    session: Session, tree: str, file: str, jobs: tuple[str, ...], force: bool, is_dry: bool, as_json: bool
) -> int:
    """Copy a key-value tree of Vault, or an export of Consul's keys, to where `secret` and `key` read them.

    Vault is reached as by its own command line: with VAULT_ADDR, VAULT_TOKEN or ~/.vault-token, VAULT_NAMESPACE and
    VAULT_CACERT. Items are added to existing variables, and none is overwritten without -force, so the command can be
    run again. The exit code is 2 if something could not be copied.
    """
    if bool(tree) == bool(file):
        raise InvalidInput("give either -vault PATH or -consul FILE")
    sources = _from_vault(tree) if tree else consul_export(*read_file(file))
    console, rows = session.console, []
    try:
        for source in sources:
            rows.append((source.path, *_copy(session, source, jobs, force=force, is_dry=is_dry)))
    finally:
        if as_json:
            console.json([dict(zip(_HEADER, row, strict=True)) for row in rows])
        elif rows:
            console.lines(table(_HEADER, [(*row[:2], row[2] or "-") for row in rows]))
    if not sources:
        console.warn("there is nothing to copy")
    return INCOMPLETE if any(row[1] == "refused" for row in rows) else 0


def _from_vault(tree: str) -> list[Source]:
    given = {key: os.environ.get(name, "") for key, name in _ENVIRONMENT.items()}
    if not is_url(given["address"]):
        raise InvalidInput("set VAULT_ADDR to the address of Vault, such as https://vault.example.com:8200")
    token = os.environ.get("VAULT_TOKEN", "")
    with suppress(OSError, UnicodeDecodeError, RuntimeError):
        token = token or (Path.home() / ".vault-token").read_text()
    if not token.strip():
        raise InvalidInput("set VAULT_TOKEN, or run `vault login`")
    skips = os.environ.get("VAULT_SKIP_VERIFY", "").lower() in ("1", "t", "true")
    client = Client(VaultSettings(**given, tls_skip_verify=skips))  # type: ignore[arg-type]
    return asyncio.run(VaultTree(client, token.strip()).read(tree))


def _copy(
    session: Session, source: Source, jobs: tuple[str, ...], *, force: bool, is_dry: bool
) -> tuple[str, str]:
    """Write one variable. Returns the outcome and a remark."""
    if not source.items:
        return "skipped" if source.is_empty else "refused", source.remark
    try:
        old = session.call(VARIABLE_GET, path=check_path(source.path)).variable
        items, readers = (old.items, old.jobs) if old is not None else ({}, ())
        differing = ", ".join(key for key, value in source.items.items() if items.get(key, value) != value)
        if differing and not force:
            return "refused", f"the variable has other values for {differing}; -force overwrites them"
        merged, shared = items | source.items, tuple(dict.fromkeys((*readers, *filter(None, jobs))))
        if (merged, shared) == (items, readers):
            return "unchanged", ""
        check_items(merged)
        if not is_dry:
            index = old.modify_index if old is not None else 0
            session.call(VARIABLE_PUT, path=source.path, items=merged, jobs=shared, check_index=index)
    except (InvalidInput, Conflict, NotFound, PermissionDenied) as error:
        return "refused", error.message
    remark = "all jobs of the namespace can read it" if source.path == JOBS else source.remark
    return "would be copied" if is_dry else "copied", remark
