"""`encamp migrate`: copies the objects of a running Nomad cluster."""

import os
import ssl

import click

from daemon.cli.connection import connect
from daemon.cli.framework import command, json_option, option, settings_of
from daemon.cli.migration.copier import Copier, Item
from daemon.cli.migration.source import Nomad
from daemon.cli.terminal.text import table
from daemon.model.errors import InvalidInput
from plugins.tls import client_context

INCOMPLETE = 2


@command(
    "migrate",
    example="encamp migrate -from http://10.0.0.5:4646 -dry-run\nencamp migrate -from http://10.0.0.5:4646",
)
@option("-from", "url", required=True, metavar="URL", help="The HTTP address of a Nomad agent.")
@option("-from-token", metavar="SECRET", default="", help="Nomad's ACL token (ENCAMP_FROM_TOKEN).")
@option("-from-region", metavar="NAME", default="", help="Nomad's region, if it is not that of the agent.")
@option("-from-ca-cert", metavar="FILE", default="", help="The CA of Nomad's certificate.")
@option("-from-client-cert", metavar="FILE", default="", help="A client certificate for Nomad.")
@option("-from-client-key", metavar="FILE", default="", help="The key of that certificate.")
@option("-dry-run", "is_dry", is_flag=True, help="Only list what would be copied, and what would not.")
@option(
    "-start",
    "starts_jobs",
    is_flag=True,
    help="Start the jobs that run in Nomad. They then run in both clusters.",
)
@option(
    "-anonymous", "with_anonymous", is_flag=True, help="Also copy the policy for requests without a token."
)
@json_option
def migrate(
    url: str, is_dry: bool, starts_jobs: bool, with_anonymous: bool, as_json: bool, **source: str
) -> int:
    """Copy node pools, namespaces, policies, variables and jobs from Nomad.

    Jobs arrive stopped. Nothing is overwritten, so the command can be run again. NOMAD_TOKEN is used for neither
    cluster. The exit code is 2 if something could not be copied.
    """
    # they may be those of either cluster, and no token must reach the other one
    for name in ("NOMAD_TOKEN", "NOMAD_ADDR"):
        os.environ.pop(name, None)
    token = (source["from_token"] or os.environ.get("ENCAMP_FROM_TOKEN", "")).strip()
    nomad = Nomad(url, token, source["from_region"], _tls(source) if url.startswith("https:") else None)
    with connect.session(settings_of(click.get_current_context())) as session:
        console, items = session.console, list[Item]()
        try:
            items.extend(Copier(nomad, session, is_dry, starts_jobs, with_anonymous).run())
        finally:
            header = ("Kind", "Name", "Outcome", "Remark")
            if as_json:
                console.json([dict(zip(header, item, strict=True)) for item in items])
            elif items:
                console.lines(table(header, [(*item[:3], item.why or "-") for item in items]))
    if not starts_jobs and any(item.kind == "job" and item.outcome == "copied" for item in items):
        console.note(
            "Provide what the remarks name. Then stop each job in Nomad, and start it here with "
            "`encamp job start JOB@NAMESPACE`."
        )
    return INCOMPLETE if any(item.outcome == "refused" for item in items) else 0


def _tls(source: dict[str, str]) -> ssl.SSLContext:
    try:
        context = client_context(ca_file=source["from_ca_cert"])
        if source["from_client_cert"]:
            context.load_cert_chain(source["from_client_cert"], source["from_client_key"] or None)
    except OSError as error:
        raise InvalidInput(f"cannot use the certificates for Nomad: {error}") from error
    return context
