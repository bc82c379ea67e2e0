"""The long-lived helper processes, and what an upgrade of the agent does to each. Pure."""

from enum import Enum, auto
from typing import NamedTuple


class Upgrade(Enum):
    #: it ends with its agent or its parent, or when the next agent has taken over.
    ENDS = auto()
    #: an agent of another version starts a new one, which takes over and ends it.
    REPLACE = auto()
    #: it stays for as long as it understands the agent, because its connections would end with it.
    KEEP = auto()
    #: it executes the new program when its protocol has changed, and keeps its children.
    IN_PLACE = auto()


class Helper(NamedTuple):
    #: what messages call it.
    name: str
    #: "" for a program that is not ours.
    module: str
    upgrade: Upgrade
    #: without them, it needs less memory and starts sooner.
    site_packages: bool = True


SUPERVISOR = Helper("the supervisor", "plugins.supervisor", Upgrade.IN_PLACE, site_packages=False)
PROXY = Helper("the proxy", "daemon.proxy", Upgrade.KEEP)
INGRESS = Helper("the ingress process", "daemon.ingress", Upgrade.REPLACE)
CADDY = Helper("Caddy", "", Upgrade.ENDS)
DNS_STANDBY = Helper("the DNS standby", "daemon.node.dns", Upgrade.ENDS)
HTTP = Helper("the HTTP process", "daemon.http", Upgrade.ENDS)
CONSUL_API = Helper("the process of Consul's API", "daemon.consul", Upgrade.ENDS)
