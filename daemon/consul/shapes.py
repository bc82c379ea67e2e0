"""The JSON objects of Consul's API. Pure.

Theory: the catalog has one status for all checks of an instance, so an instance with checks shows one check. An
instance without checks shows none, because Fabio routes only to those that have a passing one.
"""

import base64
from typing import Any

from daemon.api.consul import PublicKey
from daemon.model.networking.consul import CatalogMember, status_of
from daemon.model.networking.service import Health, ServiceInstance

Json = dict[str, Any]
_WEIGHTS = {"Passing": 1, "Warning": 1}


def node(member: CatalogMember) -> Json:
    return {
        "ID": member.id,
        "Node": member.name,
        "Address": member.address,
        "Datacenter": member.datacenter,
        "TaggedAddresses": dict.fromkeys(("lan", "lan_ipv4", "wan", "wan_ipv4"), member.address),
        "Meta": {},
        "CreateIndex": 1,
        "ModifyIndex": 1,
    }


def member(of: CatalogMember) -> Json:
    """A node, as a member of the gossip pool. The status 1 is alive, and 4 is failed."""
    return {
        "Name": of.name,
        "Addr": of.address,
        "Status": 1 if of.is_ready else 4,
        "Tags": {"dc": of.datacenter},
    }


def service(instance: ServiceInstance) -> Json:
    """An instance, as the routes about health have it."""
    family, place = (
        "ipv6" if ":" in instance.address else "ipv4",
        {"Address": instance.address, "Port": instance.port},
    )
    return {
        "ID": instance.id,
        "Service": instance.service_name,
        "Tags": instance.tags,
        "Address": instance.address,
        "Port": instance.port,
        "TaggedAddresses": dict.fromkeys((f"lan_{family}", f"wan_{family}"), place),
        # Nomad adds this pair, and rules of Prometheus select its services by it
        "Meta": {**instance.meta, "external-source": "nomad"},
        "Weights": _WEIGHTS,
        "EnableTagOverride": False,
        "Proxy": {"MeshGateway": {}, "Expose": {}},
        "Connect": {},
        **_indexes(instance),
    }


def catalog_entry(instance: ServiceInstance, member: CatalogMember) -> Json:
    """An instance with its node, in one flat object."""
    of_node, inner = node(member), service(instance)
    of_node["NodeMeta"] = of_node.pop("Meta")
    inner["Name"], inner["Kind"] = inner.pop("Service"), ""
    own = {f"Service{key}": value for key, value in inner.items() if not key.endswith("Index")}
    return of_node | own | _indexes(instance)


def health_entry(instance: ServiceInstance, member: CatalogMember) -> Json:
    """An instance with its node and the checks of both."""
    return {
        "Node": node(member),
        "Service": service(instance),
        "Checks": [node_check(member), *service_checks(instance, member)],
    }


def node_check(member: CatalogMember) -> Json:
    """Whether the node sends heartbeats."""
    return {
        "Node": member.name,
        "CheckID": "serfHealth",
        "Name": "Serf Health Status",
        "Status": "passing" if member.is_ready else "critical",
        "Notes": "",
        "Output": "",
        "ServiceID": "",
        "ServiceName": "",
        "ServiceTags": (),
        "Type": "",
        "Definition": {},
        "CreateIndex": 1,
        "ModifyIndex": 1,
    }


def service_checks(instance: ServiceInstance, member: CatalogMember) -> list[Json]:
    """One check, or none."""
    if instance.status == Health.UNCHECKED:
        return []
    own = {
        "CheckID": f"service:{instance.id}",
        "Name": f"Service '{instance.service_name}' check",
        "Status": status_of(instance),
        "ServiceID": instance.id,
        "ServiceName": instance.service_name,
        "ServiceTags": instance.tags,
    }
    return [node_check(member) | own | _indexes(instance)]


def key_entry(key: PublicKey) -> Json:
    """A key with its value."""
    return {
        "Key": key.key,
        "Value": base64.b64encode(key.value.encode()).decode() or None,
        "Flags": 0,
        "LockIndex": 0,
        **_indexes(key),
    }


def _indexes(row: ServiceInstance | PublicKey) -> Json:
    return {"CreateIndex": row.create_index or 1, "ModifyIndex": row.modify_index or 1}
