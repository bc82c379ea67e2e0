"""`encamp vault grant|revoke|grants|ca`: what replaces Vault's policies and its PKI in a cluster without Vault."""

import click

from daemon.api.vault import VAULT_AUTHORITY, VAULT_GRANT, VAULT_GRANT_LIST, VAULT_REVOKE
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.terminal.text import table


@command(
    "grant",
    example="encamp vault grant shop kv/shop\n"
    "encamp vault grant -job web -name '*.example.com' default pki/issue/web",
)
@click.argument("policy")
@click.argument("path")
@option(
    "-job",
    "jobs",
    multiple=True,
    metavar="JOB",
    help="Only for this job. Default: all jobs of the namespace.",
)
@option(
    "-name",
    "names",
    multiple=True,
    metavar="NAME",
    help="For MOUNT/issue/ROLE: a name, *.DOMAIN, an IP address or a network that certificates may have.",
)
@with_session
def grant(session: Session, policy: str, path: str, jobs: tuple[str, ...], names: tuple[str, ...]) -> None:
    """Let tasks read the secrets at and below PATH, or get certificates from it.

    POLICY is a name that their vault block has in `policies` or `role`; every block has `default`. Whoever may submit
    a job in the namespace can write any name, so use -job for what not all of its jobs may have. Earlier grants stay.
    """
    session.call(VAULT_GRANT, policy=policy, path=path, jobs=jobs, names=names)
    what = f"certificates for {', '.join(names)} from {path}" if names else f"the secrets at and below {path}"
    session.console.line(f'Granted {what} to the policy "{policy}", for {", ".join(jobs) or "all jobs"}.')


@command("revoke", example="encamp vault revoke shop kv/shop\nencamp vault revoke -job web default")
@click.argument("policy")
@click.argument("path", default="")
@option("-job", "jobs", multiple=True, metavar="JOB", help="Only the grants that name this job.")
@option("-name", "names", multiple=True, metavar="NAME", help="Only the grants of this name of certificates.")
@with_session
def revoke(session: Session, policy: str, path: str, jobs: tuple[str, ...], names: tuple[str, ...]) -> None:
    """Remove the grants of a policy: all of them, or those at PATH.

    Running tasks keep their files, and issued certificates stay valid until they expire.
    """
    session.call(VAULT_REVOKE, policy=policy, path=path, jobs=jobs, names=names)
    session.console.line(f'Revoked the matching grants of the policy "{policy}".')


@command("grants", example="encamp vault grants\nencamp vault grants -namespace '*'")
@json_option
@with_session
def grants(session: Session, as_json: bool) -> None:
    """List the grants of a namespace."""
    rows = [row for page in session.pages(VAULT_GRANT_LIST) for row in page.grants]
    cells = [(row.namespace, row.policy, row.path, row.job or "<all>", row.name or "-") for row in rows]
    header = ("Namespace", "Policy", "Path", "Job", "Certificate Name")
    session.show(rows, table(header, cells) if rows else "No grants found", as_json=as_json)


@command("ca", example="encamp vault ca pki > ca.pem")
@click.argument("mount")
@with_session
def ca(session: Session, mount: str) -> None:
    """Print the root certificate that verifies the certificates of MOUNT/issue/ROLE, in PEM."""
    session.console.write_bytes(session.call(VAULT_AUTHORITY, mount=mount).roots.encode())
