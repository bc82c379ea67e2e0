"""The `consul` block of the agent's configuration. Pure.

Theory: Nomad has a block of this name, which says how to reach Consul. Whatever it contains must go on being accepted,
and must switch nothing on. So only encamp's own keys are read, and all else causes a warning.
"""

from collections.abc import Callable

from daemon.config.merge import Layers
from daemon.jobspec.body import Block, Body
from daemon.jobspec.diagnostics import nearest, warning
from daemon.jobspec.schema.blocks import Key, block
from daemon.jobspec.schema.reader import Reader
from daemon.model.networking.addresses import is_loopback
from daemon.model.networking.consul import ConsulSettings

# fmt: off
CONSUL = block("consul",
    "Consul's DNS names and HTTP API, served from encamp's catalog; see `encamp help consul`. The keys of Nomad's "
    "block of this name cause a warning.",
    Key("serve", "Serve `.consul` names and Consul's HTTP API on this node.", default="false; `-dev`: true"),
    Key("namespaces", "The namespaces whose services are shown."),
    Key("http_port", "The port of the API, for the node and its containers; 0 means any free port."),
    Key("dns_port", "The port for DNS queries, at the same addresses."),
    Key("dns_address",
        "The loopback address at whose port 53 tasks in the host's network ask. With `\"\"`, the agent takes port 53 "
        "at no address, and only tasks in bridge groups get it as their name server."),
    Key("public_kv_prefixes",
        "Paths of variables in the namespace `default` that the API shows as keys, without authentication. Set it on "
        "all servers."),
    struct=ConsulSettings,
)
# fmt: on
_WHY = "encamp has its own service catalog, and finds servers by retry_join"


def take_consul(layers: Layers, body: Body, reader: Reader) -> Body:
    """Add the settings in the `consul` blocks of one file. Returns the rest of the file."""
    for each in body.take_blocks("consul", 0):
        own = [attribute for attribute in each.body.attributes if CONSUL.key(attribute.name)]
        others = [(name, place) for name, place in each.body.names() if not CONSUL.key(name)]
        if not own:
            reader.found.append(warning(f'"consul" has no effect: {_WHY}', each.range))
            continue
        for name, place in others:
            advice = nearest(name, [key.name for key in CONSUL.keys]) or _WHY
            reader.found.append(warning(f'"{name}" has no effect: {advice}', place))
        fields = reader.block(
            CONSUL, Block("consul", each.range, [], Body(each.body.range, own)), ("consul",)
        )
        layers.add(("consul",), fields, reader)
    return Body(
        body.range,
        [each for each in body.attributes if each.name != "consul"],
        [each for each in body.blocks if each.type != "consul"],
        body.loose,
        body.broken,
    )


def check_consul(settings: ConsulSettings, need: Callable[[bool, str, str, str], None]) -> None:
    """Report what is wrong with the settings."""
    for key, port in (("http_port", settings.http_port), ("dns_port", settings.dns_port)):
        need(0 <= port <= 65535, f"consul.{key}", f"a port must be between 1 and 65535, not {port}", "")
    address = settings.dns_address
    message = f'dns_address "{address}" is not an IPv4 loopback address'
    is_good = not address or (address.startswith("127.") and is_loopback(address))
    need(is_good, "consul.dns_address", message, 'dns_address = "127.0.0.86"')
    is_good = bool(settings.namespaces) and all(
        each and not {"*", ","} & set(each) for each in settings.namespaces
    )
    message = "namespaces must list one or more namespaces by name"
    need(is_good, "consul.namespaces", message, 'namespaces = ["default"]')
    is_good = all(each.strip("/") for each in settings.public_kv_prefixes)
    message = "an empty prefix would make all variables public"
    need(is_good, "consul.public_kv_prefixes", message, 'public_kv_prefixes = ["fabio"]')
