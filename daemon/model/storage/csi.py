"""CSI volumes, their attachments to nodes, and the claims of allocations on them. Pure.

Theory: a volume has one attachment for each node on which allocations have claimed it. A claim is stored with its
placement, and waits until the leader grants it. An attachment has all that is needed to undo it, so it can end without
its allocations and without its node. Each state is stored before the call that it stands for:

    waiting -> attaching -> attached -> unmounting -> detaching -> removed, or waiting for its next claim

Source: https://github.com/container-storage-interface/spec
"""

from enum import StrEnum
from typing import NamedTuple

from daemon.model.base import Strict, Wire
from daemon.model.job import MountOptions, TaskGroup, VolumeRequest
from daemon.model.node import CSIPluginInfo, Node
from daemon.model.security.acl import Sealed
from daemon.model.storage.volume import PENDING, source_of

#: in the order of their numbers in the protocol, from 1.
CSI_MODES = (
    "single-node-writer",
    "single-node-reader-only",
    "multi-node-reader-only",
    "multi-node-single-writer",
    "multi-node-multi-writer",
)
MULTI_WRITER = CSI_MODES[-1]
PLUGIN_TYPES = ("node", "controller", "monolith")
#: status codes after which a call may have taken effect, and is repeated.
RETRYABLE = ("UNAVAILABLE", "ABORTED", "DEADLINE_EXCEEDED", "CANCELLED")
#: a node begins a controller call only this soon after it has asked the leader whether the call is still its own.
CALL_LEASE_S = 5.0
#: namespace and id of a volume.
VolumeKey = tuple[str, str]
Topology = dict[str, str]


class CSISecrets(Wire, frozen=True, kw_only=True):
    """The encrypted part of a volume. Mount flags often contain passwords."""

    secrets: dict[str, str] = {}
    mount_flags: tuple[str, ...] = ()


class CSIVolume(Strict, frozen=True, kw_only=True):
    """One volume of a storage plugin. `state` has the values of a dynamic host volume."""

    id: str
    name: str = ""
    namespace: str = "default"
    plugin_id: str = ""
    #: the plugin's id of the volume; "" until the plugin has created it.
    external_id: str = ""
    access_modes: tuple[str, ...] = ()
    fs_type: str = ""
    parameters: dict[str, str] = {}
    context: dict[str, str] = {}
    requested_capacity_min_bytes: int = 0
    requested_capacity_max_bytes: int = 0
    capacity_bytes: int = 0
    required_topologies: tuple[Topology, ...] = ()
    preferred_topologies: tuple[Topology, ...] = ()
    #: a node must match one of these; (): any node does.
    topologies: tuple[Topology, ...] = ()
    #: `CSISecrets` as JSON.
    secret: Sealed | None = None
    #: the plugin's controller attaches it to nodes.
    is_attachable: bool = False
    state: str = PENDING
    state_description: str = ""
    #: consecutive failures of the call that creates, validates or deletes it.
    failures: int = 0
    #: no controller call begins before this time.
    retry_at_ns: int = 0
    create_index: int = 0
    #: also changes with its attachments and its call.
    modify_index: int = 0

    @property
    def key(self) -> VolumeKey:
        """(namespace, id)."""
        return (self.namespace, self.id)


class ClaimState(StrEnum):
    """Whether an allocation may use its volume."""

    WAITING = "waiting"
    GRANTED = "granted"
    #: its node has reported the end of the allocation.
    ENDED = "ended"
    #: the servers have given up the allocation, whose tasks may still run.
    LOST = "lost"


class CSIClaim(Strict, frozen=True, kw_only=True):
    """The claim of one allocation on one volume."""

    alloc_id: str
    #: of the allocation, for people.
    name: str = ""
    access_mode: str
    read_only: bool = False
    mount_options: MountOptions | None = None
    #: how long after the loss of its node the allocation has stopped itself; None: it does not.
    stop_limit_ns: int | None = None
    state: ClaimState = ClaimState.WAITING
    lost_at_ns: int = 0
    #: what a waiting claim waits for.
    waits_for: str = ""

    @property
    def is_over(self) -> bool:
        """True when it only remains to be released."""
        return self.state in (ClaimState.ENDED, ClaimState.LOST)


class AttachmentState(StrEnum):
    """See the module's docstring."""

    WAITING = "waiting"
    ATTACHING = "attaching"
    ATTACHED = "attached"
    UNMOUNTING = "unmounting"
    DETACHING = "detaching"


class CSIAttachment(Strict, frozen=True, kw_only=True):
    """One volume on one node."""

    namespace: str
    volume_id: str
    node_id: str
    plugin_id: str
    external_id: str
    #: the plugin's id of the node.
    plugin_node_id: str
    claims: tuple[CSIClaim, ...] = ()
    state: AttachmentState = AttachmentState.WAITING
    #: these four are set when attaching begins. `attach_index` tells one attachment from the next one on the node.
    attach_index: int = 0
    access_mode: str = ""
    mount_options: MountOptions | None = None
    uses_controller: bool = False
    publish_context: dict[str, str] = {}
    #: an operator has said that nothing on the node uses the volume.
    is_forced: bool = False
    #: what the next step waits for, and why the last call has failed. `is_refused`: repeating it is unlikely to help.
    waits_for: str = ""
    error: str = ""
    is_refused: bool = False
    failures: int = 0
    retry_at_ns: int = 0

    @property
    def key(self) -> VolumeKey:
        return (self.namespace, self.volume_id)

    def is_usable_by(self, alloc_id: str) -> bool:
        """Whether the allocation may mount the volume now."""
        claim = self.claim(alloc_id)
        is_granted = claim is not None and claim.state == ClaimState.GRANTED
        return is_granted and self.state == AttachmentState.ATTACHED

    def claim(self, alloc_id: str) -> CSIClaim | None:
        return next((each for each in self.claims if each.alloc_id == alloc_id), None)


class ControllerCall(Strict, frozen=True, kw_only=True):
    """The call that the leader has assigned to a node with a controller. A volume has at most one."""

    namespace: str
    volume_id: str
    #: the node that makes the call.
    node_id: str
    plugin_id: str
    #: create, validate, delete, attach or detach.
    action: str
    #: for attach and detach: the node of the attachment.
    target_node_id: str = ""
    #: tells it from an earlier call.
    index: int = 0

    @property
    def key(self) -> VolumeKey:
        return (self.namespace, self.volume_id)


class CallResult(Wire, frozen=True, kw_only=True):
    """What a controller has answered. `code`: the name of the gRPC status; "": success."""

    code: str = ""
    message: str = ""
    external_id: str = ""
    capacity_bytes: int = 0
    context: dict[str, str] = {}
    topologies: tuple[Topology, ...] = ()
    is_attachable: bool = False


class VolumeRecords(NamedTuple):
    """All that the state has about one volume. `attachments`: by node."""

    volume: CSIVolume
    attachments: dict[str, CSIAttachment]
    call: ControllerCall | None = None


def is_single_node(mode: str) -> bool:
    """Whether a mode allows only one allocation."""
    return mode.startswith("single-node")


def conflicts(one: CSIClaim, other: CSIClaim) -> bool:
    """Whether two allocations may not use a volume at the same time."""
    if is_single_node(one.access_mode) or is_single_node(other.access_mode):
        return True
    return not (one.read_only or other.read_only or one.access_mode == other.access_mode == MULTI_WRITER)


def can_share(staged_mode: str, claim: CSIClaim) -> bool:
    """Whether a claim can use a volume that its node has staged in this mode."""
    is_multi_node = not is_single_node(staged_mode) and not is_single_node(claim.access_mode)
    return staged_mode == claim.access_mode or (is_multi_node and claim.read_only)


def requests_of(group: TaskGroup, index: int) -> dict[str, VolumeRequest]:
    """The requests of type `csi` by source, for the allocation with this number. Of two, the writing one counts."""
    requests = sorted(group.csi_requests, key=lambda each: not each.read_only)
    return {source_of(each, index): each for each in requests}


def sources_of(group: TaskGroup) -> set[str]:
    """The sources of type `csi` of all allocations of a group."""
    return {
        source_of(each, index)
        for each in group.csi_requests
        for index in range(group.count if each.per_alloc else 1)
    }


def mode_for(request: VolumeRequest, volume: CSIVolume) -> str:
    """The access mode of a claim; "" if the volume does not offer what the request needs."""
    if request.access_mode:
        return request.access_mode if request.access_mode in volume.access_modes else ""
    fitting = (each for each in volume.access_modes if request.read_only or "reader" not in each)
    return next(fitting, "")


def reaches(node: Topology, topologies: tuple[Topology, ...]) -> bool:
    """Whether a node with this topology can use a volume with these."""
    return not topologies or any(each.items() <= node.items() for each in topologies)


def plugin_on(node: Node | None, plugin_id: str, *, controller: bool = False) -> CSIPluginInfo | None:
    """The node plugin, or the controller, with this id on a node; a healthy one if there are several."""
    found = [
        each
        for each in (node.csi_plugins if node is not None else ())
        if each.plugin_id == plugin_id and (each.is_controller if controller else each.is_node)
    ]
    return max(found, key=lambda each: each.healthy, default=None)


class PluginNode(Wire, frozen=True, kw_only=True):
    """A node plugin as the scheduler sees it. `room`: for how many more volumes; None: there is no limit."""

    healthy: bool
    topology: Topology = {}
    room: int | None = None


class VolumeView(Wire, frozen=True, kw_only=True):
    """A volume as the scheduler sees it."""

    volume: CSIVolume
    #: the nodes that have an attachment.
    nodes: tuple[str, ...] = ()
    #: node and claim of the allocations that shall go on running.
    holders: tuple[tuple[str, CSIClaim], ...] = ()


class CSIView(Wire, frozen=True, kw_only=True):
    """The volumes that a job asks for, by id, and the nodes of their plugins."""

    volumes: dict[str, VolumeView] = {}
    plugins: dict[str, dict[str, PluginNode]] = {}


class NodeMounts(Wire, frozen=True, kw_only=True):
    """A node's own record of a volume that it has begun to mount. The paths are relative to the plugin's directory."""

    namespace: str
    volume_id: str
    plugin_id: str
    external_id: str
    attach_index: int
    access_mode: str
    #: allocation -> whether publishing has succeeded.
    targets: dict[str, bool] = {}

    @classmethod
    def of(cls, row: CSIAttachment) -> NodeMounts:
        """The record before the first call for an attachment."""
        return cls(**{name: getattr(row, name) for name in cls.__struct_fields__ if name != "targets"})

    @property
    def staging(self) -> str:
        """Where the volume is mounted for the node."""
        return f"staging/{self.namespace}/{self.volume_id}/{self.access_mode}"

    def target(self, alloc_id: str) -> str:
        """Where it is mounted for an allocation."""
        return f"per-alloc/{alloc_id}/{self.volume_id}/{self.access_mode}"

    def on_node(self, path: str) -> str:
        """One of these paths, relative to the node's directory for CSI."""
        return f"{plugin_directory(self.plugin_id, 'node')}/{path}"


def plugin_directory(plugin_id: str, type_: str) -> str:
    """Where a plugin mounts volumes. It outlasts the plugin's tasks, and so do the mounts."""
    return f"{'controller' if type_ == 'controller' else 'node'}/{plugin_id}"
