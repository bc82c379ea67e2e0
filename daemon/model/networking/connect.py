"""Connect, the service mesh: what a service asks of its node's proxy. Pure."""

from daemon.model.base import Wire

#: the catalog lists under this suffix where a service accepts connections from the mesh.
PROXY_SUFFIX = "-sidecar-proxy"
#: the name of the certificate authority.
AUTHORITY = "connect"
LOOPBACK = "127.0.0.1"


class Upstream(Wire, frozen=True, kw_only=True):
    """A port in the allocation that leads to a healthy instance of another service."""

    destination_name: str = ""
    #: "": the job's namespace.
    destination_namespace: str = ""
    #: only instances in this datacenter; "": in any.
    datacenter: str = ""
    local_bind_address: str = LOOPBACK
    local_bind_port: int = 0


class ExposedPath(Wire, frozen=True, kw_only=True):
    """One HTTP path of the allocation that can be read without a certificate, at the port `listener_port`."""

    path: str = ""
    protocol: str = "http"
    local_path_port: int = 0
    #: a port label of the group.
    listener_port: str = ""


class Expose(Wire, frozen=True, kw_only=True):
    """The paths that are open to clients outside the mesh."""

    paths: tuple[ExposedPath, ...] = ()


class SidecarProxy(Wire, frozen=True, kw_only=True):
    """Where the service listens inside its allocation, and which services it calls."""

    local_service_address: str = LOOPBACK
    #: 0: the service's port.
    local_service_port: int = 0
    upstreams: tuple[Upstream, ...] = ()
    expose: Expose | None = None


class SidecarService(Wire, frozen=True, kw_only=True):
    """The proxy's own entry in the catalog."""

    #: a port label of the group; "": a dynamic port is added.
    port: str = ""
    tags: tuple[str, ...] = ()
    meta: dict[str, str] = {}
    proxy: SidecarProxy = SidecarProxy()


class GatewayService(Wire, frozen=True, kw_only=True):
    """A service behind a gateway."""

    name: str = ""


class IngressListener(Wire, frozen=True, kw_only=True):
    """A port at which clients outside the mesh reach one service."""

    port: int = 0
    protocol: str = "tcp"
    services: tuple[GatewayService, ...] = ()


class IngressGateway(Wire, frozen=True, kw_only=True):
    """Leads from outside into the mesh."""

    listeners: tuple[IngressListener, ...] = ()


class TerminatingGateway(Wire, frozen=True, kw_only=True):
    """Leads from the mesh to services that have no sidecar."""

    services: tuple[GatewayService, ...] = ()


class Gateway(Wire, frozen=True, kw_only=True):
    """One of the two kinds of gateway."""

    ingress: IngressGateway | None = None
    terminating: TerminatingGateway | None = None


class Connect(Wire, frozen=True, kw_only=True):
    """The `connect` block of a service: a sidecar or a gateway."""

    sidecar_service: SidecarService | None = None
    gateway: Gateway | None = None

    @property
    def upstreams(self) -> tuple[Upstream, ...]:
        """The services that it calls. Each listener of an ingress gateway is an upstream at all addresses."""
        if self.sidecar_service is not None:
            return self.sidecar_service.proxy.upstreams
        ingress = self.gateway.ingress if self.gateway is not None else None
        return tuple(
            Upstream(destination_name=each.name, local_bind_address="0.0.0.0", local_bind_port=listener.port)
            for listener in (ingress.listeners if ingress is not None else ())
            for each in listener.services
        )

    @property
    def exposed(self) -> tuple[ExposedPath, ...]:
        """The paths that are open to clients outside the mesh."""
        expose = self.sidecar_service.proxy.expose if self.sidecar_service is not None else None
        return expose.paths if expose is not None else ()

    def accepted(self, service: str) -> tuple[str, ...]:
        """The services for which it accepts connections from the mesh. `service`: the name of the block's own."""
        if self.sidecar_service is not None:
            return (service,)
        terminating = self.gateway.terminating if self.gateway is not None else None
        return tuple(each.name for each in terminating.services) if terminating is not None else ()

    def port_label(self, service: str) -> str:
        """The label of the group's port at which it accepts them; "": it accepts none."""
        if self.sidecar_service is not None:
            return self.sidecar_service.port or f"connect-proxy-{service}"
        return f"connect-terminating-{service}" if self.accepted(service) else ""


class Traffic(Wire, frozen=True, kw_only=True):
    """The connections of one allocation from one service to another, since the proxy has started."""

    alloc_id: str
    #: `outbound`: the allocation is the source; `inbound`: the destination.
    direction: str
    source: str
    destination: str
    open: int = 0
    connections: int = 0
    denied: int = 0
    failed: int = 0
    #: from the source to the destination, and back.
    sent_bytes: int = 0
    received_bytes: int = 0
    #: why the last connection has failed.
    last_error: str = ""
