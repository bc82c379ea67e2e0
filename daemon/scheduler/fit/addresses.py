"""Host networks: which nodes have the network that a port names, and the port's address there. Pure.

Theory: a port without a host network, or with `default`, has the node's own address. Any other name is an alias that
the operator of a node gave to some of its addresses. The name may be a target (`${meta.net}`); then the alias can
differ from node to node. Only the address depends on the host network. Port numbers are counted per node, see ports.py.
"""

import numpy as np

from daemon.fleet.columns import Mask
from daemon.fleet.fleet import Fleet
from daemon.model.resources import Port
from daemon.scheduler.fit.node_values import key_of
from daemon.scheduler.fit.targets import column_of

_OWN = ("", "default")


def is_own(host_network: str) -> bool:
    """True when the port has the node's own address."""
    return host_network in _OWN


def offering(fleet: Fleet, host_network: str) -> Mask:
    """Rows whose node has that host network."""
    if key_of(host_network) is None:
        return _has(fleet, host_network)
    found = np.zeros(fleet.length, dtype=np.bool_)
    column = column_of(fleet, host_network)
    if column is None:
        return found
    for code, alias in enumerate(column.vocabulary):
        named = column.codes == code
        if named.any():
            found |= named & _has(fleet, alias)
    return found


def address_of(fleet: Fleet, row: int, port: Port) -> str:
    """Address of a port on a node that offers its host network."""
    if port.loopback:
        return "127.0.0.1"
    if port.address:
        return port.address
    alias = port.host_network
    if key_of(alias) is not None:
        chosen = column_of(fleet, alias)
        alias = (chosen.get(row) if chosen is not None else None) or ""
    if is_own(alias):
        return fleet.host_ips[row]
    column = fleet.column(f"network.{alias}")
    return (column.get(row) if column is not None else None) or fleet.host_ips[row]


def _has(fleet: Fleet, alias: str) -> Mask:
    if is_own(alias):
        return fleet.alive
    column = fleet.column(f"network.{alias}")
    return np.zeros(fleet.length, dtype=np.bool_) if column is None else column.codes >= 0
