"""The `connect` block of a service: its keys, and the struct that is built from it. Pure."""

from __future__ import annotations

from daemon.jobspec.schema.blocks import Child, Key, block
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.model import connect as model

# fmt: off
UPSTREAMS = block("upstreams", "A port in the allocation that leads to a healthy instance of another service.",
    Key("destination_name", "string", "required", "The service to connect to."),
    Key("destination_namespace", "string", "the job's", "Its namespace; an intention there must allow the connection."),
    Key("datacenter", "string", "any", "Use only instances in this datacenter."),
    Key("local_bind_port", "int", "required", "The port that tasks connect to."),
    Key("local_bind_address", "string", '`"127.0.0.1"`', "The address that tasks connect to."),
)
PATH = block("path", "An HTTP path that clients outside the mesh may read with GET or HEAD.",
    Key("path", "string", "required", "The exact path, such as `/metrics`."),
    Key("protocol", "string", '`"http"`', "Only `http` is supported."),
    Key("local_path_port", "int", "required", "The port at which a task serves the path, on 127.0.0.1."),
    Key("listener_port", "string", "required", "The label of the group's port that clients connect to."),
)
EXPOSE = block("expose", "Opens single HTTP paths of a service in the mesh.", Child("path", PATH, many=True))
PROXY = block("proxy", "What the node's proxy does for the service.",
    Key("local_service_address", "string", '`"127.0.0.1"`', "The service's address in its allocation."),
    Key("local_service_port", "int", "the service's `port`", "Its port there."),
    Child("upstreams", UPSTREAMS, many=True), Child("expose", EXPOSE),
)
SIDECAR_SERVICE = block("sidecar_service", "Adds the service to the mesh, and registers `NAME-sidecar-proxy`.",
    Key("port", "string", "a new dynamic port", "The label of the group's port for connections from the mesh."),
    Key("tags", "strings", "none", "The tags of `NAME-sidecar-proxy`."),
    Child("proxy", PROXY), Child("meta", None, doc="The `meta` of `NAME-sidecar-proxy`."),
)
GATEWAY_SERVICE = block("gateway service", "A service behind a gateway.",
    Key("name", "string", "required", "Its name, in the job's namespace."),
)
LISTENER = block("listener", "A port at which clients outside the mesh reach one service.",
    Key("port", "int", "required", "The port inside the group's network."),
    Key("protocol", "string", '`"tcp"`', "Only `tcp` is supported; it carries HTTP, too."),
    Child("service", GATEWAY_SERVICE, many=True),
)
INGRESS = block("ingress", "A gateway from outside into the mesh.", Child("listener", LISTENER, many=True))
TERMINATING = block("terminating", "A gateway from the mesh to services without a sidecar.",
    Child("service", GATEWAY_SERVICE, many=True),
)
GATEWAY = block("gateway", "Makes the service a gateway of the mesh. Its group needs no task.",
    Child("ingress", INGRESS), Child("terminating", TERMINATING),
)
CONNECT = block("connect", "Encrypts and authenticates a service's traffic; see `encamp help connect`.",
    Child("sidecar_service", SIDECAR_SERVICE), Child("gateway", GATEWAY),
)
# fmt: on


def connect(fields: Fields | None, reader: Reader) -> model.Connect | None:
    """The struct of a `connect` block."""
    if fields is None:
        return None
    sidecar, gateway = fields.one("sidecar_service"), fields.one("gateway")
    return model.Connect(
        sidecar_service=_sidecar(sidecar, reader) if sidecar else None,
        gateway=_gateway(gateway) if gateway else None,
    )


def _sidecar(fields: Fields, reader: Reader) -> model.SidecarService:
    proxy = fields.one("proxy")
    return model.SidecarService(
        meta=reader.text_map(fields, "meta"),
        proxy=_proxy(proxy) if proxy else model.SidecarProxy(),
        **fields.values,
    )


def _proxy(fields: Fields) -> model.SidecarProxy:
    expose = fields.one("expose")
    paths = tuple(
        model.ExposedPath(**each.values) for each in (expose.blocks.get("path", []) if expose else [])
    )
    return model.SidecarProxy(
        upstreams=tuple(model.Upstream(**each.values) for each in fields.blocks.get("upstreams", [])),
        expose=model.Expose(paths=paths) if paths else None,
        **fields.values,
    )


def _gateway(fields: Fields) -> model.Gateway:
    ingress, terminating = fields.one("ingress"), fields.one("terminating")
    listeners = tuple(
        model.IngressListener(services=_services(each), **each.values)
        for each in (ingress.blocks.get("listener", []) if ingress else [])
    )
    return model.Gateway(
        ingress=model.IngressGateway(listeners=listeners) if ingress else None,
        terminating=model.TerminatingGateway(services=_services(terminating)) if terminating else None,
    )


def _services(fields: Fields) -> tuple[model.GatewayService, ...]:
    return tuple(model.GatewayService(**each.values) for each in fields.blocks.get("service", []))
