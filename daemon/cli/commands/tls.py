"""`encamp tls`: a CA and certificates for the HTTP API. Needs no agent."""

import re
from pathlib import Path

import click

from daemon.cli.framework import command, current_console, option, settings_of
from daemon.model.errors import Conflict, InvalidInput
lazy from daemon.cli.certificates import Pair, describe, new_ca, new_certificate, read_ca
lazy from daemon.rpc.keys import write_private

_DAYS = click.IntRange(1, 36_500)
_NAME = re.compile(r"(\*\.)?[A-Za-z0-9_][A-Za-z0-9_.-]*")
_domain = option("-domain", default="nomad", metavar="NAME", help="Domain of the cluster (default: nomad).")


@command("create", example="encamp tls ca create")
@_domain
@option("-days", type=_DAYS, default=1825, metavar="N", help="Validity period in days (default: 1825).")
@option(
    "-name-constraint", "is_constrained", is_flag=True, help="Certify only names in -domain, and localhost."
)
@option(
    "-additional-domain",
    "domains",
    multiple=True,
    metavar="NAME",
    help="With -name-constraint: another domain.",
)
@option("-common-name", default="encamp agent CA", metavar="TEXT", help="Name of the CA.")
@option("-country", metavar="CODE", help="Country in the CA's subject, in two letters.")
@option("-province", metavar="TEXT", help="Province in the CA's subject.")
@option("-locality", metavar="TEXT", help="City in the CA's subject.")
@option("-street-address", metavar="TEXT", help="Street in the CA's subject.")
@option("-postal-code", metavar="TEXT", help="Postal code in the CA's subject.")
@option("-organization", metavar="TEXT", help="Organization in the CA's subject.")
@option("-organizational-unit", metavar="TEXT", help="Unit in the CA's subject.")
def create_ca(domain: str, days: int, is_constrained: bool, domains: tuple[str, ...], **subject: str) -> None:
    """Create a certificate authority.

    Writes DOMAIN-agent-ca.pem and DOMAIN-agent-ca-key.pem to the current directory. Whoever has the key can create
    certificates, so keep it away from the agents. Existing files are never overwritten.
    """
    _check_names(domain, *domains)
    if domains and not is_constrained:
        raise InvalidInput(
            "-additional-domain needs -name-constraint; without it, the CA certifies every domain"
        )
    try:
        pair = new_ca(subject, days, (domain, "localhost", *domains) if is_constrained else ())
    except ValueError as error:
        raise InvalidInput(f"the CA was not created: {error}") from None
    _write(f"{domain}-agent-ca", pair)


@command(
    "create",
    example="encamp tls cert create -server -additional-ipaddress 10.0.0.5\nencamp tls cert create -cli",
)
@option("-server", is_flag=True, help="For a server.")
@option("-client", is_flag=True, help="For a node.")
@option("-cli", is_flag=True, help="For a person or a program that calls the API.")
@_domain
@option("-days", type=_DAYS, default=365, metavar="N", help="Validity period in days (default: 365).")
@option("-additional-dnsname", "names", multiple=True, metavar="NAME", help="A host name besides localhost.")
@option(
    "-additional-ipaddress", "addresses", multiple=True, metavar="IP", help="An address besides 127.0.0.1."
)
@option("-ca", metavar="FILE", help="Certificate of the CA (default: DOMAIN-agent-ca.pem).")
@option("-key", metavar="FILE", help="Key of the CA (default: DOMAIN-agent-ca-key.pem).")
def create_certificate(
    domain: str,
    days: int,
    names: tuple[str, ...],
    addresses: tuple[str, ...],
    ca: str,
    key: str,
    **roles: bool,
) -> None:
    """Create a certificate that the CA signs.

    Writes REGION-ROLE-DOMAIN.pem and REGION-ROLE-DOMAIN-key.pem to the current directory. The certificate is valid for
    ROLE.REGION.DOMAIN; -region defaults to global. Existing files are never overwritten.
    """
    chosen = [role for role, is_set in roles.items() if is_set]
    if len(chosen) != 1:
        raise click.UsageError(
            "give exactly one of -server, -client and -cli", ctx=click.get_current_context()
        )
    role, region = chosen[0], settings_of(click.get_current_context()).region or "global"
    _check_names(domain, region, *names)
    ca, key = ca or f"{domain}-agent-ca.pem", key or f"{domain}-agent-ca-key.pem"
    try:
        signer = read_ca(Path(ca).read_bytes(), Path(key).read_bytes())
    except (OSError, ValueError) as error:
        raise InvalidInput(
            f"cannot use the CA in {ca} and {key}: {error}; `encamp tls ca create` creates one"
        ) from None
    hosts = [f"{role}.{region}.{domain}", "localhost", *names]
    try:
        pair = new_certificate(
            signer, hosts, dict.fromkeys(("127.0.0.1", *addresses)), days, serves=role != "cli"
        )
    except ValueError as error:
        raise InvalidInput(f"the certificate was not created: {error}") from None
    _write(f"{region}-{role}-{domain}", pair)


@command("info", example="encamp tls cert info global-server-nomad.pem")
@click.argument("file", type=click.Path(path_type=Path))
def info(file: Path) -> None:
    """Show the subject, the issuer, the validity and the names of a certificate."""
    try:
        facts = describe(file.read_bytes())
    except ValueError:
        raise InvalidInput(f"{file} has no certificate in PEM") from None
    width, console = max(map(len, facts)), current_console()
    for name, value in facts.items():
        console.line(f"{name:{width}} = {''.join(filter(str.isprintable, value))}")


def _check_names(*names: str) -> None:
    for name in names:
        if not _NAME.fullmatch(name):
            raise InvalidInput(f"{name!r} is not a DNS name: use letters, digits, hyphens and dots")


def _write(stem: str, pair: Pair) -> None:
    certificate, key = Path(f"{stem}.pem"), Path(f"{stem}-key.pem")
    for path in (certificate, key):
        if path.exists():
            raise Conflict(
                f"{path} already exists, and is never overwritten: move it, or use another directory"
            )
    for path, text in zip((certificate, key), pair.texts(), strict=True):
        write_private(path, text)
        current_console().line(f"Wrote {path}")
    certificate.chmod(0o644)
