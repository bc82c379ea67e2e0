"""Pins the services of a task's own allocation in the data of templates that restart the task. Pure.

Theory: a restart deregisters the task's services for a moment. That would change a template that lists them, which
would restart the task again, for ever. So such a template keeps seeing them once they have been healthy.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from daemon.api.templates import Found, SourceKind
from daemon.model.service import ServiceInstance
from daemon.node.templates.watcher import Key


class OwnServices:
    """The pinned services of one allocation."""

    def __init__(self, alloc_id: str) -> None:
        self._alloc_id = alloc_id
        self._version = -1
        #: service name -> id -> the instance when it was last healthy.
        self._instances: dict[str, dict[str, ServiceInstance]] = {}
        self._tags: dict[str, tuple[str, ...]] = {}

    def pinned(self, known: Mapping[Key, Found], names: Collection[str], version: int) -> dict[Key, Found]:
        """The data with the pinned services added. `names`: the allocation's services in this version of the job."""
        if version != self._version:
            self._version, self._instances, self._tags = version, {}, {}
        found = dict(known)
        for key, each in known.items():
            if key.kind == SourceKind.SERVICE:
                found[key] = self._with_instances(key.name, each)
            elif key.kind == SourceKind.SERVICES:
                self._tags.update({name: each.tags[name] for name in names if name in each.tags})
                found[key] = replace(each, tags={**each.tags, **self._tags})
        return found

    def _with_instances(self, name: str, found: Found) -> Found:
        for each in found.instances:
            if each.alloc_id == self._alloc_id and each.is_usable:
                self._instances.setdefault(name, {})[each.id] = each
        if name not in self._instances:
            return found
        by_id = {each.id: each for each in found.instances} | self._instances[name]
        return replace(found, instances=tuple(by_id[id_] for id_ in sorted(by_id)))
