"""The volumes that a folder or a Compose project can declare."""

import dataclasses
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from msgspec.structs import replace

from daemon.api import csi
from daemon.cli.apply.resources import CREATE, Difference, Resource, changed_fields
from daemon.cli.commands.volume import csi as csi_command
from daemon.cli.commands.volume import lifecycle as volume_command
from daemon.cli.connection.session import Session
from daemon.model.errors import Conflict, NotFound, PermissionDenied
from daemon.model.storage.backup_policy import NO_BACKUP, backup_after
from daemon.model.storage.volume import MKDIR, DynamicVolume, node_changes
lazy from daemon.cli.compose.mount_data import archive_of
lazy from daemon.cli.volumes.archives import upload

if TYPE_CHECKING:
    from daemon.jobspec.csi_volume_file import CSIVolumeFile


@dataclass
class HostVolume(Resource):
    """A dynamic host volume, which its name identifies."""

    #: None: somebody else provides it.
    spec: DynamicVolume | None
    #: for those of a Compose project: the names of all of them, which must be on one node.
    beside: tuple[str, ...] = ()
    #: the id of that project's job, if it is colocated.
    job_id: str = ""
    #: a file or folder of that project with which it is filled.
    upload: str = ""
    #: it takes over files from the project's allocations, even from stopped ones.
    inherits: bool = False
    #: the project's `directory` will be registered on its node.
    needs_known_node: bool = False
    #: if the project has no node yet: finds the one on which the command runs, or "".
    find_own_node: Callable[[Session], str] | None = None
    #: for that folder, if nothing else tells its node: finds the only one that could run the project, or "".
    find_only_node: Callable[[Session], str] | None = None
    #: the name of that project.
    project: str = ""
    #: if that project is in the private network: its groups that must be on this volume's node.
    private_groups: tuple[str, ...] = ()

    def merged(self, other: HostVolume) -> HostVolume:
        """Of two declarations, a volume file wins. One that only adds a backup block leaves the rest to the project."""
        first, second = (self, other) if other.spec is None or not self.beside else (other, self)
        own, theirs = first.spec, second.spec
        if (
            own
            and theirs
            and own.backup
            and own.plugin_id == MKDIR
            and not (own.node_id or own.node_pool or own.constraints or node_changes(theirs, own))
        ):
            return dataclasses.replace(second, spec=replace(theirs, backup=own.backup), project=first.project)
        return first

    def _all(self, session: Session) -> list[DynamicVolume]:
        """Standbys come last: one stands for its database only while the primary's volume is gone."""
        return sorted(session.volumes(**self.key.at(session)), key=lambda volume: volume.is_standby)

    def _node_of_job(self, session: Session) -> str:
        """A colocated job does not leave its node for a volume, so its first one must be created there."""
        if not self.job_id:
            return ""
        with suppress(PermissionDenied):
            for alloc in session.allocations(job=self.job_id, **self.key.at(session)):
                is_concerned = not self.private_groups or alloc.task_group in self.private_groups
                if is_concerned and (self.inherits or not alloc.terminal):
                    return alloc.node_id
        return ""

    def _own(self, session: Session) -> DynamicVolume | None:
        return next((each for each in self._all(session) if each.name == self.key.name), None)

    def compare(self, session: Session) -> Difference:
        """The volume of a Compose project only has to exist."""
        if self.spec is None:
            return Difference()
        found = self._own(session)
        if found is None or (self.upload and found.is_unfilled):
            return Difference(CREATE)
        if not self.beside:
            spec = replace(self.spec, backup=backup_after(found.backup, self.spec.backup))
            return changed_fields(found, spec, (*node_changes(found, self.spec), "backup"))
        if self.spec.backup in (None, NO_BACKUP):
            return Difference()
        others = self._all(session) if self.private_groups else ()
        if (count := sum(other.name == found.name and not other.is_standby for other in others)) > 1:
            session.console.warn(
                f'{count} nodes have a volume "{found.name}", one for each replica, and only one of them is backed '
                "up; keep that data in a named volume, or set `x-encamp: {stateless: true}`"
            )
        written = self.spec.backup
        assert written is not None
        if written.project and found.backup and replace(found.backup, project=written.project) == written:
            # to record only who has set the block would take rights that an unchanged project does not need
            return Difference()
        spec = replace(self.spec, backup=backup_after(found.backup, written))
        difference = changed_fields(found, spec, ("backup",))
        if difference.action and found.backup is not None and self._is_of_others(found):
            session.console.warn(
                f'the volume "{found.name}" keeps its backup block, because the project "{self.project}" has not '
                "created it; change it in the project that has, or with a volume file"
            )
            return Difference()
        return difference

    def _is_of_others(self, found: DynamicVolume) -> bool:
        if not self.project:
            return False
        if found.owner:
            return found.owner != self.project
        return not found.name.startswith((f"{self.project}-", f"{self.project}."))

    def write(self, session: Session) -> int:
        """Wait until it is ready."""
        assert self.spec is not None
        found, spec = self._own(session), self.spec
        if self.beside and found is not None:
            host_path = "" if found.plugin_id else found.host_path
            spec = replace(
                spec,
                node_id=found.node_id,
                plugin_id=found.plugin_id,
                parameters=found.parameters,
                host_path=host_path,
            )
        elif self.beside:
            spec = replace(
                spec, node_id=spec.node_id or self._node_of_project(session), is_unfilled=bool(self.upload)
            )
        spec = replace(spec, id=(found or spec).id)
        if found is None or not found.is_unfilled or not self.upload:
            volume_command.put_host_volume(
                session,
                spec,
                self.key.namespace,
                is_new=found is None,
                job_id="" if self.private_groups else self.job_id,
                is_private=bool(self.private_groups),
                needs_known_node=self.needs_known_node,
            )
        if self.upload and (found is None or found.is_unfilled):
            upload(session, spec.id, archive_of(self.upload), namespace=self.key.namespace)
        return 0

    def _node_of_project(self, session: Session) -> str:
        """ "": the servers choose. Raises: Conflict."""
        assert self.spec is not None
        nodes = (each.node_id for each in self._all(session) if each.name in self.beside)
        node_id = next(nodes, "") or self._node_of_job(session)
        for find in filter(None, (self.find_own_node, self.find_only_node)):
            node_id = node_id or find(session)
        if not (node_id or self.spec.plugin_id):
            raise Conflict(
                f"the node with the project's folder {self.spec.host_path} is unknown; "
                "name one with `x-encamp: {node: NAME}`"
            )
        return node_id


@dataclass(repr=False)
class StorageVolume(Resource):
    """A CSI volume. It is created, but never changed."""

    spec: CSIVolumeFile

    def compare(self, session: Session) -> Difference:
        """Whether it exists."""
        try:
            session.call(csi.CSI_GET, id=self.key.name, **self.key.at(session))
        except NotFound:
            return Difference(CREATE)
        return Difference()

    def write(self, session: Session) -> int:
        """Wait until it is ready."""
        csi_command.put(session, self.spec, detach=False)
        return 0
