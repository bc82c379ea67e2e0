"""Apply: ingress nodes, the ACME account, and the certificates and pages of routes. Pure."""

from typing import Any

from msgspec.structs import replace

from daemon.model.errors import Conflict, NotFound
from daemon.model.networking.ingress import Attempts, HostCertificate
from daemon.model.networking.maintenance import JobPages
from daemon.model.networking.route import Claim
from daemon.state import since
from daemon.state.apply.acl import key_fault
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands import (
    CertificatesUpdate,
    IngressAcmePut,
    IngressApprove,
    IngressUiPut,
    MaintenancePut,
    OutagePagePut,
)
from daemon.state.routes import Routes


def _set(draft: Draft, **fields: Any) -> None:
    draft.put(draft.tables.ingress, replace(Routes(draft.tables).settings, **fields))


@applies(IngressApprove)
def apply_approve(draft: Draft, command: IngressApprove) -> None:
    """Approve an ingress node or, without a proof, revoke its approval."""
    approved = Routes(draft.tables).settings.approved | {command.node_id: command.proof}
    _set(draft, approved={id_: proof for id_, proof in sorted(approved.items()) if proof})


@applies(IngressAcmePut)
def apply_acme(draft: Draft, command: IngressAcmePut) -> None:
    """Store the ACME account. That may have removed the cause of failed orders, so all are retried at once."""
    draft.changes.result = key_fault(draft, command.secret)
    if draft.changes.result is None:
        _set(draft, acme=command.acme, secret=command.secret, thumbprint=command.thumbprint)
        rows = draft.tables.certificates
        waiting = [row for row in rows.values() if row.attempts.next_ns]
        for row in sorted(waiting, key=lambda row: row.id):
            draft.put(rows, replace(row, attempts=Attempts()))


@applies(IngressUiPut)
def apply_ui(draft: Draft, command: IngressUiPut) -> None:
    """Set or remove the route of the web UI, unless it conflicts with a job's."""
    if command.route is not None:
        conflicts = Routes(draft.tables).conflicts([Claim(command.route)])
        if conflicts:
            draft.changes.result = Conflict(conflicts[0])
            return
    _set(draft, ui=command.route)


@applies(MaintenancePut)
def apply_maintenance(draft: Draft, command: MaintenancePut) -> None:
    _set_pages(draft, command.namespace, command.job_id, maintenance=command.maintenance)


@applies(OutagePagePut)
def apply_outage_page(draft: Draft, command: OutagePagePut) -> None:
    _set_pages(draft, command.namespace, command.job_id, outage_page=command.page)


def _set_pages(draft: Draft, namespace: str, job_id: str, **fields: Any) -> None:
    """A job with neither a page nor a maintenance has no row."""
    empty = JobPages(namespace=namespace, job_id=job_id)
    if empty.key not in draft.tables.jobs:
        draft.changes.result = NotFound(f'there is no job "{job_id}"')
        return
    rows = draft.tables.job_pages
    row = replace(rows.get(empty.key) or empty, **fields)
    if row == empty:
        draft.remove(rows, row.key)
    else:
        draft.put(rows, row)


@applies(CertificatesUpdate)
def apply_certificates(draft: Draft, command: CertificatesUpdate) -> None:
    """Delete and store certificates, and record attempts; or nothing, if a key's encryption is outdated."""
    rows = draft.tables.certificates
    if fault := key_fault(draft, *(row.secret for row in command.issued)):
        draft.changes.result = fault
        return
    for id_ in command.deleted:
        draft.remove(rows, id_)
    for row in command.issued:
        if not _is_copy_of_purged(draft, row):
            draft.put(rows, row)
    for id_, attempts in command.attempts.items():
        draft.put(rows, replace(rows.get(id_) or HostCertificate(id=id_), attempts=attempts))


def _is_copy_of_purged(draft: Draft, row: HostCertificate) -> bool:
    """Whether its variable was purged while the leader was copying it."""
    if draft.tables.feature_level < since.PURGED_CERTIFICATES or not row.namespace or not row.issuer:
        return False
    return (row.namespace, row.issuer) not in draft.tables.variables


def forget_certificates(draft: Draft, namespace: str, path: str | None = None) -> None:
    """Remove the certificates and keys that were copied from a variable, or from any variable of the namespace."""
    if draft.tables.feature_level < since.PURGED_CERTIFICATES:
        return
    rows = draft.tables.certificates
    draft.remove_where(rows, lambda row: path in (None, row.issuer) and row.namespace == namespace)
