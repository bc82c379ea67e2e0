"""The list of the kinds of stored objects. Pure.

Commands about one kind import the module of that kind instead, so that they start sooner.
"""

from typing import Any

from daemon.api.acl import POLICIES, ROLES, TOKENS
from daemon.api.alerts import NOTIFIERS
from daemon.api.backups import BACKUP_TARGETS
from daemon.api.login import AUTH_METHODS, BINDING_RULES
from daemon.api.namespaces import NAMESPACES
from daemon.api.node_pools import NODE_POOLS
from daemon.api.quotas import QUOTAS
from daemon.api.resource import PlainResource, Resource

#: a kind comes after those that its objects refer to: replication and `encamp apply` write in this order.
RESOURCES: tuple[Resource[Any], ...] = (
    QUOTAS,
    NODE_POOLS,
    NAMESPACES,
    BACKUP_TARGETS,
    NOTIFIERS,
    POLICIES,
    ROLES,
    AUTH_METHODS,
    BINDING_RULES,
    TOKENS,
)
PLAIN_RESOURCES: tuple[PlainResource[Any], ...] = tuple(
    each for each in RESOURCES if isinstance(each, PlainResource)
)
