"""Dynamic host volumes, and claims on them. Pure.

Theory: a dynamic volume is a record in the state, unlike the static volumes of a node's configuration. It is on one
node and belongs to one namespace; other nodes may have volumes of the same name. The state does not store which groups
write to a volume: this follows from the allocations on the node. A claim records that a sticky group has used a volume.
It outlives the allocation, so that the next allocation gets the same data.

The record says what an operator wants, and each wish has a revision. The node carries it out and reports the outcome
of that revision. So a crash of anybody loses nothing, and data is only removed where a record says `deleting`.
"""

from typing import ClassVar

from msgspec.structs import replace

from daemon.model.base import Wire
from daemon.model.job import VolumeRequest
from daemon.model.policies import Constraint

SINGLE_WRITER = "single-node-single-writer"
ACCESS_MODES = ("single-node-reader-only", "single-node-writer", SINGLE_WRITER, "single-node-multi-writer")
ATTACHMENT_MODES = ("file-system", "block-device")
#: what a volume supports if its specification lists nothing.
USUAL_CAPABILITIES = tuple((mode, ATTACHMENT_MODES[0]) for mode in ACCESS_MODES[:2])
#: what `mount_options` may ask for. None of them lifts a restriction that the node's own mount has.
MOUNT_FLAGS = ("ro", "rw", "noexec", "nosuid", "nodev", "noatime", "nodiratime")
#: a volume that can be mounted. The others wait for their node, or were lost with it.
READY = "ready"
PENDING, UNAVAILABLE, DELETING = "pending", "unavailable", "deleting"
VOLUME_STATES = (PENDING, READY, UNAVAILABLE, DELETING)
#: the plugin that every node has.
MKDIR = "mkdir"


def plugin_attribute(plugin_id: str) -> str:
    """The attribute by which a node says that it has a plugin."""
    return f"plugins.host_volume.{plugin_id}.version"


class DynamicVolume(Wire, frozen=True, kw_only=True):
    """One volume. `capabilities`: the pairs of access mode and attachment mode that it supports."""

    #: only records with a revision have the fields after it.
    newer: ClassVar[dict[str, int]] = {"revision": 2}

    id: str
    name: str
    namespace: str = "default"
    node_id: str
    state: str = READY
    host_path: str = ""
    capabilities: tuple[tuple[str, str], ...] = ()
    create_index: int = 0
    modify_index: int = 0
    revision: int = 0
    #: "": the volume was registered; nobody makes or removes its directory.
    plugin_id: str = ""
    node_pool: str = ""
    constraints: tuple[Constraint, ...] = ()
    requested_capacity_min_bytes: int = 0
    requested_capacity_max_bytes: int = 0
    #: 0: there is no limit of its own.
    capacity_bytes: int = 0
    parameters: dict[str, str] = {}
    #: what went wrong.
    state_description: str = ""

    def offers(self, request: VolumeRequest) -> bool:
        """True when the volume supports the requested modes."""
        return modes(request) in self.capabilities


class VolumeOutcome(Wire, frozen=True, kw_only=True):
    """What came of one revision of a volume on its node."""

    revision: int
    host_path: str = ""
    capacity_bytes: int = 0
    error: str = ""


def settled(volume: DynamicVolume, outcome: VolumeOutcome) -> DynamicVolume | None:
    """The record after this outcome; None: the volume is deleted. That of another revision changes nothing."""
    if outcome.revision != volume.revision:
        return volume
    if volume.state == DELETING:
        return replace(volume, state_description=outcome.error) if outcome.error else None
    if outcome.error:
        return replace(volume, state=UNAVAILABLE, state_description=outcome.error)
    return replace(
        volume,
        state=READY,
        state_description="",
        host_path=outcome.host_path,
        capacity_bytes=outcome.capacity_bytes,
    )


class VolumeClaim(Wire, frozen=True, kw_only=True):
    """The claim of a sticky group on a volume. It is unmet while its allocation does not run."""

    namespace: str
    job_id: str
    task_group: str
    volume_id: str
    alloc_id: str

    @property
    def id(self) -> str:
        """An id in the form of a UUID, which follows from the fields."""
        import hashlib

        text = hashlib.sha256(f"{self.volume_id} {self.alloc_id}".encode()).hexdigest()
        return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:32]}"


class VolumeWriter(Wire, frozen=True, kw_only=True):
    """A group that has mounted a volume read-write. `exclusive`: as the single writer."""

    namespace: str
    job_id: str
    task_group: str
    exclusive: bool = False


def modes(request: VolumeRequest) -> tuple[str, str]:
    """Access mode and attachment mode of a request, with defaults for those that it leaves out."""
    plain = ACCESS_MODES[0] if request.read_only else ACCESS_MODES[1]
    if request.type == "csi":
        return (plain, ATTACHMENT_MODES[0])
    return (request.access_mode or plain, request.attachment_mode or ATTACHMENT_MODES[0])


def source_of(request: VolumeRequest, index: int) -> str:
    """Name of the volume that the allocation with this number requests."""
    source = request.source or request.name
    return f"{source}[{index}]" if request.per_alloc else source


def shut_out(request: VolumeRequest, key: tuple[str, str, str], writers: tuple[VolumeWriter, ...]) -> bool:
    """True when another group writes to the volume, and one of the two requires to be the only writer."""
    if request.read_only:
        return False
    single = modes(request)[0] == SINGLE_WRITER
    return any(
        (single or writer.exclusive) and (writer.namespace, writer.job_id, writer.task_group) != key
        for writer in writers
    )
