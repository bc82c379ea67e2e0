"""One task that runs a CSI plugin: asks it about itself, and makes the calls that its capabilities offer."""

import posixpath

from msgspec.structs import replace

from daemon.api.csi import NodeCSIResponse
from daemon.model.job import MountOptions
from daemon.model.node import CSIPluginInfo
from daemon.model.storage.csi import CSI_MODES, CallResult, CSIAttachment, CSIClaim
from daemon.node.csi import messages as m
from daemon.node.csi.host import CSIHost
from daemon.node.grpc.codec import Message
from daemon.node.grpc.errors import GrpcError
from daemon.node.runner.delivered import redact

CALL_S = 120.0
PROBE_S = 10.0
#: of a text that a plugin says about itself, and of the segments of its topology. Both are in the node's record.
_TEXT_MAX, _SEGMENTS_MAX = 256, 32


class Plugin:
    """`sockets`: the directory of its socket. `base`: its directory for mounts, as its task sees it."""

    def __init__(self, host: CSIHost, info: CSIPluginInfo, sockets: str, base: str) -> None:
        self.info = info
        self._host = host
        self._sockets = sockets
        self._base = base

    async def _call[M: Message](
        self, method: str, request: Message, answer: type[M], found: NodeCSIResponse | None = None
    ) -> M:
        """Raises: GrpcError, without the secrets of `found`."""
        timeout_s = PROBE_S if type(request) is Message else CALL_S
        try:
            return await self._host.call(self._sockets, f"/csi.v1.{method}", request, answer, timeout_s)
        except GrpcError as error:
            flags = found.secrets.mount_flags if found is not None else ()
            hidden = [*flags, *(each.partition("=")[2] for each in flags)]
            hidden += found.secrets.secrets.values() if found is not None else ()
            raise GrpcError(
                error.code, f"{method.partition('/')[2]}: {redact(error.message, hidden)}"
            ) from None

    async def probe(self) -> CSIPluginInfo:
        """The plugin's current state. It is asked about itself whenever it becomes healthy."""
        try:
            if (await self._call("Identity/Probe", Message(), m.ProbeResponse)).ready == m.Number():
                return replace(self.info, healthy=False, health_description="the plugin is not ready")
            return self.info if self.info.healthy else await self._described()
        except GrpcError as error:
            return replace(self.info, healthy=False, health_description=str(error)[:_TEXT_MAX])

    async def _described(self) -> CSIPluginInfo:
        named = await self._call("Identity/GetPluginInfo", Message(), m.PluginInfo)
        offered = await self._call("Identity/GetPluginCapabilities", Message(), m.Capabilities)
        info = replace(
            self.info,
            healthy=True,
            health_description="",
            provider=named.name[:_TEXT_MAX],
            provider_version=named.vendor_version[:_TEXT_MAX],
            requires_controller=offered.has(m.CONTROLLER_SERVICE),
        )
        if info.is_controller:
            if not info.requires_controller:
                raise GrpcError("UNIMPLEMENTED", 'the plugin has no controller; run it with type = "node"')
            offered = await self._call("Controller/ControllerGetCapabilities", Message(), m.Capabilities)
            info = replace(
                info,
                can_create=offered.has(m.CREATE_DELETE_VOLUME),
                can_attach=offered.has(m.PUBLISH_UNPUBLISH_VOLUME),
                can_attach_read_only=offered.has(m.PUBLISH_READONLY),
            )
        if info.is_node:
            offered = await self._call("Node/NodeGetCapabilities", Message(), m.Capabilities)
            node = await self._call("Node/NodeGetInfo", Message(), m.NodeInfo)
            segments = (node.accessible_topology or m.Topology()).segments
            longest = max(map(len, (node.node_id, *segments, *segments.values())))
            if not node.node_id or longest > _TEXT_MAX or len(segments) > _SEGMENTS_MAX:
                raise GrpcError(
                    "INTERNAL", "NodeGetInfo: the node_id is missing, or the response is too large"
                )
            info = replace(
                info,
                can_stage=offered.has(m.STAGE_UNSTAGE_VOLUME),
                node_id=node.node_id,
                max_volumes=max(0, node.max_volumes_per_node),
                topology=segments,
            )
        return info

    # the node service; paths are relative to the plugin's directory

    async def stage(self, found: NodeCSIResponse, row: CSIAttachment, staging: str) -> None:
        """Raises: GrpcError."""
        request = m.NodeStageVolume(
            volume_id=row.external_id,
            publish_context=row.publish_context,
            staging_target_path=posixpath.join(self._base, staging),
            volume_capability=_capability(found, row.access_mode, row.mount_options),
            secrets=found.secrets.secrets,
            volume_context=found.volume.context,
        )
        await self._call("Node/NodeStageVolume", request, Message, found)

    async def publish(
        self, found: NodeCSIResponse, row: CSIAttachment, claim: CSIClaim, staging: str, target: str
    ) -> None:
        """Raises: GrpcError."""
        request = m.NodePublishVolume(
            volume_id=row.external_id,
            publish_context=row.publish_context,
            staging_target_path=posixpath.join(self._base, staging) if self.info.can_stage else "",
            target_path=posixpath.join(self._base, target),
            volume_capability=_capability(found, claim.access_mode, claim.mount_options),
            readonly=claim.read_only,
            secrets=found.secrets.secrets,
            volume_context=found.volume.context,
        )
        await self._call("Node/NodePublishVolume", request, Message, found)

    async def unpublish(self, external_id: str, target: str) -> None:
        """Raises: GrpcError."""
        request = m.NodeUnpublishVolume(volume_id=external_id, target_path=posixpath.join(self._base, target))
        await self._call("Node/NodeUnpublishVolume", request, Message)

    async def unstage(self, external_id: str, staging: str) -> None:
        """Raises: GrpcError."""
        path = posixpath.join(self._base, staging)
        request = m.NodeUnstageVolume(volume_id=external_id, staging_target_path=path)
        await self._call("Node/NodeUnstageVolume", request, Message)

    # the controller service

    async def control(self, action: str, found: NodeCSIResponse) -> CallResult:
        """Make a call that the leader has assigned. Whatever goes wrong is a result."""
        try:
            if action in ("create", "delete") and not self.info.can_create:
                raise GrpcError("UNIMPLEMENTED", "the plugin does not create or delete volumes")
            if found.target is not None:
                return await self._attach_or_detach(action, found, found.target)
            if action == "delete":
                request = m.DeleteVolume(volume_id=found.volume.external_id, secrets=found.secrets.secrets)
                await self._call("Controller/DeleteVolume", request, Message, found)
                return CallResult()
            result = await (self._create(found) if action == "create" else self._validate(found))
            return replace(result, is_attachable=self.info.can_attach)
        except GrpcError as error:
            return CallResult(code=error.code, message=error.message)

    async def _attach_or_detach(self, action: str, found: NodeCSIResponse, row: CSIAttachment) -> CallResult:
        secrets = found.secrets.secrets
        if not self.info.can_attach:
            raise GrpcError(
                "UNIMPLEMENTED", "the plugin does not attach volumes any more; register the volume again"
            )
        if action == "detach":
            undo = m.ControllerUnpublishVolume(
                volume_id=row.external_id, node_id=row.plugin_node_id, secrets=secrets
            )
            await self._call("Controller/ControllerUnpublishVolume", undo, Message, found)
            return CallResult()
        request = m.ControllerPublishVolume(
            volume_id=row.external_id,
            node_id=row.plugin_node_id,
            volume_capability=_capability(found, row.access_mode, row.mount_options),
            readonly=self.info.can_attach_read_only and row.access_mode.endswith("reader-only"),
            secrets=secrets,
            volume_context=found.volume.context,
        )
        answer = await self._call("Controller/ControllerPublishVolume", request, m.Published, found)
        return CallResult(context=answer.publish_context)

    async def _create(self, found: NodeCSIResponse) -> CallResult:
        volume = found.volume
        least, most = volume.requested_capacity_min_bytes, volume.requested_capacity_max_bytes
        preferred = tuple(m.Topology(segments=each) for each in volume.preferred_topologies)
        required = tuple(m.Topology(segments=each) for each in volume.required_topologies)
        places = m.TopologyRequirement(requisite=required, preferred=preferred)
        request = m.CreateVolume(
            name=volume.name,
            capacity_range=m.CapacityRange(required_bytes=least, limit_bytes=most) if least or most else None,
            volume_capabilities=tuple(_capability(found, each) for each in volume.access_modes),
            parameters=volume.parameters,
            secrets=found.secrets.secrets,
            accessibility_requirements=places if required or preferred else None,
        )
        made = (await self._call("Controller/CreateVolume", request, m.Created, found)).volume
        if made is None or not made.volume_id:
            raise GrpcError("INTERNAL", "CreateVolume: the response has no volume_id")
        return CallResult(
            external_id=made.volume_id,
            capacity_bytes=max(0, made.capacity_bytes),
            context=made.volume_context,
            topologies=tuple(each.segments for each in made.accessible_topology),
        )

    async def _validate(self, found: NodeCSIResponse) -> CallResult:
        volume = found.volume
        request = m.ValidateVolumeCapabilities(
            volume_id=volume.external_id,
            volume_context=volume.context,
            volume_capabilities=tuple(_capability(found, each) for each in volume.access_modes),
            parameters=volume.parameters,
            secrets=found.secrets.secrets,
        )
        try:
            answer = await self._call("Controller/ValidateVolumeCapabilities", request, m.Validated, found)
        except GrpcError as error:
            if error.code == "UNIMPLEMENTED":
                return CallResult()  # the call is mandatory, but plugins lack it
            raise
        # an answer with neither field says that the plugin cannot tell
        if answer.confirmed is None and answer.message:
            why = redact(answer.message[:_TEXT_MAX], found.secrets.secrets.values())
            raise GrpcError("INVALID_ARGUMENT", f"ValidateVolumeCapabilities: {why}")
        return CallResult()


def _capability(found: NodeCSIResponse, mode: str, of_job: MountOptions | None = None) -> m.VolumeCapability:
    """The job's mount options take precedence over the volume's."""
    options = of_job or MountOptions()
    mount = m.MountVolume(
        fs_type=options.fs_type or found.volume.fs_type,
        mount_flags=options.mount_flags or found.secrets.mount_flags,
    )
    return m.VolumeCapability(mount=mount, access_mode=m.Number(value=CSI_MODES.index(mode) + 1))
