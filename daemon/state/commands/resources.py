"""The commands that write and delete the objects of a `Resource`. Pure."""

from typing import Any, NamedTuple

import msgspec

from daemon.api.resource import PlainResource, Resource
from daemon.api.resources import PLAIN_RESOURCES
from daemon.state.commands.acl import AclDelete, AuthMethodDelete
from daemon.state.commands.alerts import NotifierDelete
from daemon.state.commands.base import Command
from daemon.state.commands.quotas import QuotaDelete
from daemon.state.commands.scopes import NamespaceDelete, NodePoolDelete


class PlainCommands(NamedTuple):
    """The commands of a plain resource. `put` has the field `row`, and `delete` has `name`."""

    put: Any
    delete: Any


def _declare(resource: PlainResource[Any]) -> PlainCommands:
    """Each kind has its own commands, such as `notifiers.Put`, so that its rows are typed and have a feature level."""

    def command(verb: str, field: str, type_: type) -> type:
        return msgspec.defstruct(
            f"{resource.row.__name__}{verb}",
            [(field, type_)],
            bases=(Command,),
            module=__name__,
            namespace={"since": resource.since},
            tag=f"{resource.table}.{verb}",
            kw_only=True,
        )

    return PlainCommands(command("Put", "row", resource.row), command("Delete", "name", str))


#: by table.
PLAIN_COMMANDS = {each.table: _declare(each) for each in PLAIN_RESOURCES}
_DELETES: dict[str, Any] = {
    "quotas": QuotaDelete,
    "node_pools": NodePoolDelete,
    "namespaces": NamespaceDelete,
    "acl_auth_methods": AuthMethodDelete,
    "notifiers": NotifierDelete,
    **{table: commands.delete for table, commands in PLAIN_COMMANDS.items()},
}


def delete_command(resource: Resource[Any], key: str, time_ns: int) -> Command:
    """The command that deletes one object. The other tables of access control share one."""
    if resource.table not in _DELETES:
        return AclDelete(time_ns=time_ns, table=resource.table, keys=(key,))
    command: Command = _DELETES[resource.table](time_ns=time_ns, name=key)
    return command
