"""The shapes of the `connect` block of a service. Pure."""

from daemon.model.networking.connect import (
    Connect,
    Expose,
    Gateway,
    GatewayService,
    IngressGateway,
    SidecarProxy,
    SidecarService,
    Upstream,
)
from daemon.nomad_json.shapes import shape

_OF_UPSTREAM = "DestinationPartition DestinationPeer DestinationType LocalBindSocketMode LocalBindSocketPath"
_OF_LINKED_SERVICE = dict.fromkeys(("CAFile", "CertFile", "KeyFile", "SNI"), "")
_OF_INGRESS_SERVICE = (
    "Hosts TLS RequestHeaders ResponseHeaders MaxConnections MaxPendingRequests MaxConcurrentRequests"
)

shape(Connect, constants={"Native": False, "SidecarTask": None})
shape(SidecarService, constants={"DisableDefaultTCPCheck": False})
shape(SidecarProxy, constants=dict.fromkeys(("Config", "ExposeConfig", "TransparentProxy")))
shape(Expose, constants={"Path": None})
shape(
    Upstream,
    constants=dict.fromkeys(_OF_UPSTREAM.split(), "") | {"Config": None, "MeshGateway": {"Mode": ""}},
)
shape(Gateway, constants={"Proxy": None, "Mesh": None})
shape(IngressGateway, constants={"TLS": None})
shape(GatewayService, constants=_OF_LINKED_SERVICE | dict.fromkeys(_OF_INGRESS_SERVICE.split()))
