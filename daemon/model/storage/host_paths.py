"""Which groups stay on their node because of what their containers write there. Pure.

Theory: only a node knows whether a path is on its own disk or on a network share. It says so in an attribute for each
host path and engine's volume that its allocations write to. The leader then binds the allocation indexes that have
local data, as `sticky_node` does. The job itself does not change, so nothing restarts.
"""

from collections.abc import Mapping
from enum import StrEnum

from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.storage.local_data import written_host_paths

#: the node's attribute with the `Locality` of a mount. The mount's source follows, as the job has it.
LOCALITY = "unique.storage.locality."


class Locality(StrEnum):
    """Where the data behind a mount is."""

    LOCAL = "local"
    SHARE = "share"
    #: a socket, a pipe or a device.
    NO_DATA = "no-data"


def written_sources(group: TaskGroup) -> list[str]:
    """The host paths and engine's volumes in which its containers may keep data."""
    return [source for task in group.tasks for source in written_host_paths(task)]


def may_be_bound(group: TaskGroup) -> bool:
    """Whether volumes or host paths can limit its nodes."""
    return group.has_storage or bool(written_sources(group))


def stays_with_local_paths(job: Job, group: TaskGroup) -> bool:
    """Whether local data binds it without `sticky_node`. A Compose project sets that key wherever it is needed."""
    if job.type is not JobType.SERVICE or job.is_project or job.run is not None:
        return False
    return not (group.sticky_node or group.leaves_host_paths) and bool(written_sources(group))


def writes_locally(group: TaskGroup, attributes: Mapping[str, str]) -> bool | None:
    """Whether it has data on the node with these attributes. None: the node has not said."""
    localities = {attributes.get(LOCALITY + source) for source in written_sources(group)}
    if Locality.LOCAL in localities:
        return True
    return None if None in localities else False
