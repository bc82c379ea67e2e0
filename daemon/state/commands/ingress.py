"""Commands about ingress nodes and the certificates of routes. Pure."""

from daemon.model.networking.ingress import AcmeSettings, Attempts, HostCertificate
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
