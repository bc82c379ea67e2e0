"""Renders address templates such as `{{ GetInterfaceIP "eth1" }}`, so that many machines can share one file.

The template language is imported, and the interfaces are read, only if a setting has a template.
"""

from daemon.config.merge import Layers, Path
from daemon.config.settings import ClientSettings
from daemon.jobspec.diagnostics import Diagnostic, error
lazy from daemon.config.interfaces import machine_interfaces
lazy from daemon.template.faults import TemplateFault
lazy from daemon.template.functions.addresses import render_address

_SETTINGS = (("bind_addr",), ("http", "address"), ("telemetry", "address"), ("client", "network_interface"))


def _takes_template(path: Path) -> bool:
    is_of_host_network = path[:2] == ("client", "host_network") and path[-1] in ("interface", "cidr")
    return path in _SETTINGS or path[0] in ("addresses", "advertise") or is_of_host_network


def render_addresses(layers: Layers) -> list[Diagnostic]:
    """Replace each template by its result. A setting whose template fails is removed, and its error returned."""
    templates = {
        path: value
        for path, value in layers.values.items()
        if isinstance(value, str) and "{{" in value and _takes_template(path)
    }
    if not templates:
        return []
    # the node's own bridge exists only while it has allocations, and must not change the result of the next start
    bridge = layers.get("client", "bridge_network_name") or ClientSettings().bridge_network_name
    interfaces = [each for each in machine_interfaces() if each.name != bridge]
    known = ", ".join(f"{each.name} {each.address}" for each in interfaces) or "no address"
    found = []
    for path, text in templates.items():
        try:
            results = list(dict.fromkeys(render_address(text, interfaces).split()))
        except TemplateFault as fault:
            problem, advice = f"cannot be rendered: {fault.message}", ""
        else:
            # `{{ GetPrivateIP }}:4647` leaves only the port when nothing matches
            if len(results) == 1 and not (results[0][0] == ":" and results[0][1:].isdigit()):
                layers.values[path] = results[0]
                continue
            problem, advice = "matches nothing on this machine", f"it has: {known}"
            if len(results) > 1:
                problem = f"returns several values: {' '.join(results)}"
                advice = 'choose one, for example with `| attr "address"`'
        found.append(
            error(f"the template of {'.'.join(path)} {problem}", layers.place(*path), suggestion=advice)
        )
        del layers.values[path]
    return found
