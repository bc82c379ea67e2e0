"""Apply: the removal of a service's instance by hand. All others are reported by nodes. Pure."""

from __future__ import annotations

from daemon.model.errors import NotFound
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.services import ServiceDelete


@applies(ServiceDelete)
def apply_service_delete(draft: Draft, command: ServiceDelete) -> None:
    """Remove one instance."""
    services = draft.tables.services
    named = services.registered(command.namespace, command.name)
    found = next((each for each in named if (each.service_name, each.id) == (command.name, command.id)), None)
    if found is None:
        draft.changes.result = NotFound(
            f"service {command.name!r} has no instance {command.id!r}; `encamp service info {command.name}` lists them"
        )
        return
    rest = [each for each in services.of_alloc(found.alloc_id) if each.id != found.id]
    draft.put_services(found.alloc_id, rest)
