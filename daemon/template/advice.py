"""What to write instead of a function that does not exist."""

from __future__ import annotations

from collections.abc import Container

_CERTIFICATES = "pkiCert issues certificates; see `encamp help vault`"
_SERVICES = "nomadServices lists the services of this namespace"
#: functions of Nomad's templates that need Consul, Vault or the network.
_INSTEAD = {
    "connect": 'nomadService "NAME" lists the instances of a service',
    "sprig_getHostByName": 'write the name itself, or use nomadService "NAME" for the addresses of a service',
    **dict.fromkeys(("caRoots", "caLeaf"), _CERTIFICATES),
    **dict.fromkeys(("exportedServices", "importedServices", "partitions", "peerings"), _SERVICES),
}


def unknown_function(name: str, known: Container[str]) -> str:
    """The error message for a name that is not among the known functions."""
    if name in _INSTEAD:
        return f"the function {name} is not supported: {_INSTEAD[name]}"
    similar = next((each for each in (f"sprig_{name}", name.removeprefix("sprig_")) if each in known), "")
    return f"there is no function {name}" + (f": did you mean {similar}?" if similar else "")
