"""Messages about CSI volumes and plugins. Pure."""

from daemon.api.access import Filtered, InCluster, InNamespace, OwnNode
from daemon.api.base import Answer, Empty, IdQuery, Query, Write
from daemon.api.operation import Kind, Operation
from daemon.model.alloc import Allocation
from daemon.model.base import Wire
from daemon.model.node import CSIPluginInfo
from daemon.model.storage.csi import CallResult, ControllerCall, CSIAttachment, CSISecrets, CSIVolume


class CSIPutRequest(Write, frozen=True, kw_only=True):
    """Register a volume that has an `external_id`, or create one that has none; or change either."""

    volume: CSIVolume
    secrets: CSISecrets = CSISecrets()


class CSIRemoveRequest(Write, frozen=True, kw_only=True):
    """Delete or deregister a volume. `force`: deregister it even if it is still being released."""

    id: str
    force: bool = False


class CSIDetachRequest(Write, frozen=True, kw_only=True):
    """Release a volume without waiting for its node. `node`: a name, or the beginning of an id."""

    id: str
    node: str


class CSIListRequest(Query, frozen=True, kw_only=True):
    """List volumes. Each field that is set must match."""

    plugin_id: str = ""
    node_id: str = ""


class PluginInstance(Wire, frozen=True, kw_only=True):
    """One task of a plugin."""

    node_id: str
    node_name: str = ""
    info: CSIPluginInfo


class CSIPlugin(Wire, frozen=True, kw_only=True):
    """The tasks that have one plugin id. `instances` is set only when one plugin is read."""

    id: str
    provider: str = ""
    version: str = ""
    controller_required: bool = False
    controllers_healthy: int = 0
    controllers_expected: int = 0
    nodes_healthy: int = 0
    nodes_expected: int = 0
    instances: tuple[PluginInstance, ...] = ()


class CSIVolumeStatus(Wire, frozen=True, kw_only=True):
    """A volume without its secrets, with its attachments and its plugin."""

    volume: CSIVolume
    attachments: tuple[CSIAttachment, ...] = ()
    plugin: CSIPlugin

    @property
    def id(self) -> str:
        """The volume's id."""
        return self.volume.id

    @property
    def namespace(self) -> str:
        """The volume's namespace."""
        return self.volume.namespace


class CSIListResponse(Answer, frozen=True, kw_only=True):
    """Volumes by namespace and id."""

    volumes: tuple[CSIVolumeStatus, ...] = ()


class CSIVolumeResponse(Answer, frozen=True, kw_only=True):
    """One volume, with the allocations that have claimed it."""

    status: CSIVolumeStatus
    allocations: tuple[Allocation, ...] = ()


class CSIPluginsResponse(Answer, frozen=True, kw_only=True):
    """Plugins by id."""

    plugins: tuple[CSIPlugin, ...] = ()


class CSIPluginResponse(Answer, frozen=True, kw_only=True):
    """One plugin, with those of its allocations that the caller may read."""

    plugin: CSIPlugin
    allocations: tuple[Allocation, ...] = ()


class NodeCSIRequest(Query, frozen=True, kw_only=True):
    """A node asks for a volume that it shall mount, or for which it shall make a controller call."""

    node_id: str
    secret_id: str
    id: str


class NodeCSIResponse(Answer, frozen=True, kw_only=True):
    """The volume with its secrets. `target`: the attachment that `call` is about."""

    volume: CSIVolume
    secrets: CSISecrets = CSISecrets()
    attachment: CSIAttachment | None = None
    call: ControllerCall | None = None
    target: CSIAttachment | None = None


class UnmountReport(Wire, frozen=True, kw_only=True):
    """How far a node has got with releasing a volume. `released`: allocations for which it is not mounted."""

    attach_index: int
    released: tuple[str, ...] = ()
    is_unstaged: bool = False
    error: str = ""


class NodeCSIReport(Write, frozen=True, kw_only=True):
    """A node reports on its mounts of a volume, or the result of a controller call."""

    node_id: str
    secret_id: str
    id: str
    unmount: UnmountReport | None = None
    call: ControllerCall | None = None
    result: CallResult = CallResult()


# fmt: off
CSI_PUT = Operation(
    "CSIVolume.Put", CSIPutRequest, Empty, Kind.WRITE,
    needs=InNamespace("csi-write-volume"), http="PUT /v1/volumes")
CSI_DEREGISTER = Operation(
    "CSIVolume.Deregister", CSIRemoveRequest, Empty, Kind.WRITE,
    needs=InNamespace("csi-write-volume"), http="DELETE /v1/volume/csi/{id}")
CSI_DELETE = Operation(
    "CSIVolume.Delete", CSIRemoveRequest, Empty, Kind.WRITE,
    needs=InNamespace("csi-write-volume"), http="DELETE /v1/volume/csi/{id}/delete")
CSI_DETACH = Operation(
    "CSIVolume.Detach", CSIDetachRequest, Empty, Kind.WRITE,
    needs=InNamespace("csi-write-volume"), http="DELETE /v1/volume/csi/{id}/detach")
#: its route is that of HostVolume.List, with `type=csi`.
CSI_LIST = Operation(
    "CSIVolume.List", CSIListRequest, CSIListResponse, Kind.READ, needs=Filtered("csi-list-volume"), http=None)
CSI_GET = Operation(
    "CSIVolume.Get", IdQuery, CSIVolumeResponse, Kind.READ,
    needs=InNamespace("csi-read-volume"), http="GET /v1/volume/csi/{id}")
CSI_PLUGIN_LIST = Operation(
    "CSIPlugin.List", Query, CSIPluginsResponse, Kind.READ, needs=InCluster("plugin:list"), http="GET /v1/plugins")
CSI_PLUGIN_GET = Operation(
    "CSIPlugin.Get", IdQuery, CSIPluginResponse, Kind.READ,
    needs=InCluster("plugin:read"), http="GET /v1/plugin/csi/{id}")
#: only the leader knows for sure that a claim is still granted.
NODE_CSI_VOLUME = Operation(
    "Node.CSIVolume", NodeCSIRequest, NodeCSIResponse, Kind.LEADER_READ, needs=OwnNode(), http=None)
NODE_CSI_REPORT = Operation(
    "Node.ReportCSI", NodeCSIReport, Empty, Kind.IDEMPOTENT, needs=OwnNode(), http=None)
