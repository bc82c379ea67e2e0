"""Commands about ingress nodes, and the certificates and pages of routes. Pure."""

from typing import ClassVar

from daemon.model.networking.ingress import AcmeSettings, Attempts, HostCertificate
from daemon.model.networking.maintenance import Maintenance
from daemon.model.networking.route import Route
from daemon.model.security.acl import Sealed
from daemon.state.commands.base import Command


class IngressApprove(Command, frozen=True, kw_only=True):
    """Approve a node or, without `proof`, revoke its approval."""

    node_id: str
    proof: str = ""


class IngressAcmePut(Command, frozen=True, kw_only=True):
    """Set or remove the ACME account."""

    acme: AcmeSettings | None = None
    secret: Sealed | None = None
    thumbprint: str = ""


class IngressUiPut(Command, frozen=True, kw_only=True):
    """Set or remove the route of the web UI."""

    route: Route | None = None


class CertificatesUpdate(Command, frozen=True, kw_only=True):
    """Store and delete certificates, and record attempts to get one."""

    issued: tuple[HostCertificate, ...] = ()
    attempts: dict[str, Attempts] = {}
    deleted: tuple[str, ...] = ()


class MaintenancePut(Command, frozen=True, kw_only=True):
    """Begin, change or end the maintenance of a job."""

    since: ClassVar[int] = 7

    namespace: str
    job_id: str
    maintenance: Maintenance | None = None


class OutagePagePut(Command, frozen=True, kw_only=True):
    """Set or remove a job's page for its routes without an instance."""

    since: ClassVar[int] = 7

    namespace: str
    job_id: str
    page: str = ""
