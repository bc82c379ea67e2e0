"""CSIVolume.* and CSIPlugin.*: what operators ask of CSI volumes, and what nodes ask and report about them."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cache, partial

import msgspec
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.jobspec.rules.csi import check_csi_volume
from daemon.jobspec.validate import errors
from daemon.model.alloc import Allocation
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.node import CSIPluginInfo, Node
from daemon.model.storage.csi import CSIAttachment, CSISecrets, CSIVolume, VolumeKey, VolumeRecords
from daemon.model.storage.volume import READY, UNAVAILABLE
from daemon.rpc.dispatch import Call, handles, require
from daemon.server.auth.node_secret import authenticate
from daemon.server.controllers.csi import results
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.server.queries import blocking, check_namespace, in_list, listed, namespace_of, page
from daemon.state.csi import row_key

_TABLE = "csi_volumes"


class CSIEndpoints(Endpoints):
    """Handlers about CSI."""

    # ---- writes ----

    @handles(api.CSI_PUT)
    async def put(self, request: api.CSIPutRequest, call: Call) -> api.Empty:
        """Store a volume; it is pending until a controller has answered. Raises: InvalidInput, Conflict."""
        asked = request.volume
        namespace = namespace_of(request.namespace)
        if problems := errors(check_csi_volume(asked, request.secrets)):
            raise InvalidInput(f'volume "{asked.id[:130]}" is not valid: {"; ".join(map(str, problems))}')
        space = self._context.state.scopes.namespace(namespace)
        if space is None:
            raise InvalidInput(f"there is no namespace {namespace!r}")
        if space.restricted:
            raise InvalidInput(f"namespace {namespace!r} is restricted, and so it allows no CSI volumes")
        wanted = CSIVolume(
            **{name: getattr(asked, name) for name in _SPECIFIED},
            name=asked.name or asked.id,
            namespace=namespace,
            topologies=asked.required_topologies if asked.external_id else (),
        )
        stored = self._context.state.volumes.csi.get(wanted.key)
        is_new = stored is None or stored.state == UNAVAILABLE
        if is_new:
            wanted = self._admitted(wanted)
        if request.secrets != CSISecrets():
            await self._tokens.need_key()
            text = msgspec.json.encode(request.secrets).decode()
            wanted = replace(
                wanted, secret=self._tokens.encrypter.seal_secret(_TABLE, row_key(wanted.key), text)
            )
        change = partial(results.changed, wanted=wanted)
        return api.Empty(
            index=await self._leader().csi.change(wanted.key, change, new=wanted if is_new else None)
        )

    def _admitted(self, wanted: CSIVolume) -> CSIVolume:
        """A new volume, which is ready at once if its plugin has no controller. Raises: InvalidInput, Conflict."""
        csi = self._context.state.volumes.csi
        name = f'plugin "{wanted.plugin_id}"'
        infos = [info for _, info in csi.instances(wanted.plugin_id) if info.healthy]
        controllers = [each for each in infos if each.is_controller]
        if not infos:
            raise Conflict(f"no healthy task runs the CSI {name}; `encamp plugin status` lists the plugins")
        # a plugin that offers a controller can still mount an existing volume without one
        lacks_controller = not controllers and any(each.requires_controller for each in infos)
        must_be_created = not wanted.external_id
        if lacks_controller and (must_be_created or self._expects_controller(wanted.plugin_id)):
            raise Conflict(
                f'the CSI {name} needs a controller; run one with csi_plugin {{ type = "controller" }}'
            )
        if must_be_created and not any(each.can_create for each in controllers):
            raise InvalidInput(f"the CSI {name} cannot create volumes; use `encamp volume register`")
        self._require_unique(wanted)
        return wanted if controllers else replace(wanted, state=READY)

    def _require_unique(self, wanted: CSIVolume) -> None:
        """Raises Conflict, if the plugin would take `wanted` and another volume for the same storage.

        Two allocations could then claim that storage at once.
        """
        name = f'plugin "{wanted.plugin_id}"'
        for other in self._context.state.volumes.csi.all():
            if other.plugin_id != wanted.plugin_id or other.key == wanted.key:
                continue
            if not wanted.external_id and other.name == wanted.name:
                raise Conflict(
                    f'another volume of the {name} has the name "{wanted.name}"; choose another name'
                )
            if other.is_attachable and other.external_id == wanted.external_id:
                raise Conflict(f"another volume of the {name} has this external_id")

    def _expects_controller(self, plugin_id: str) -> bool:
        """Whether a job has a controller of this plugin, which may only be late or unhealthy."""
        state = self._context.state
        if any(info.is_controller for _, info in state.volumes.csi.instances(plugin_id)):
            return True
        groups = (group for job in state.jobs() if not job.stop for group in job.task_groups)
        configs = (task.csi_plugin_config for group in groups for task in group.tasks)
        return any(
            config is not None and config.id == plugin_id and config.type != "node" for config in configs
        )

    @handles(api.CSI_DEREGISTER)
    async def deregister(self, request: api.CSIRemoveRequest, call: Call) -> api.Empty:
        """Remove the records of a volume, and leave its data. Raises: NotFound, Conflict."""
        change = partial(results.deregistered, force=request.force)
        return api.Empty(index=await self._leader().csi.change(_key(request), change))

    @handles(api.CSI_DELETE)
    async def delete(self, request: api.CSIRemoveRequest, call: Call) -> api.Empty:
        """Let a controller delete a volume. Raises: NotFound, Conflict, InvalidInput."""

        def change(records: VolumeRecords) -> VolumeRecords | None:
            after = results.deleting(records)
            plugin_id = records.volume.plugin_id
            instances = self._context.state.volumes.csi.instances(plugin_id)
            if after is not None and not any(info.can_create and info.healthy for _, info in instances):
                raise Conflict(
                    f'the plugin "{plugin_id}" has no healthy controller that deletes volumes; `encamp volume '
                    "deregister` removes the volume and leaves its data"
                )
            return after

        return api.Empty(index=await self._leader().csi.change(_key(request), change))

    @handles(api.CSI_DETACH)
    async def detach(self, request: api.CSIDetachRequest, call: Call) -> api.Empty:
        """Release a volume without waiting for its node. Raises: NotFound, Conflict, InvalidInput."""
        state = self._context.state
        text = require(request.node, "a node")

        def change(records: VolumeRecords) -> VolumeRecords:
            found = [
                id_
                for id_ in records.attachments
                if id_.startswith(text) or ((node := state.node(id_)) is not None and node.name == text)
            ]
            if not found:
                raise NotFound(f'volume "{request.id}" is not attached to node {text[:64]!r}')
            if len(found) > 1:
                raise InvalidInput(f"{text!r} matches {len(found)} nodes; specify more of the id")
            return results.forced(records, found[0])

        return api.Empty(index=await self._leader().csi.change(_key(request), change))

    # ---- reads ----

    @handles(api.CSI_LIST)
    async def volumes(self, request: api.CSIListRequest, call: Call) -> api.CSIListResponse:
        """The volumes of a namespace, or of all of them (`*`)."""
        state = self._context.state
        is_listed = listed(request, call)
        check_namespace(state, request, call)

        def matching() -> Iterator[VolumeRecords]:
            for volume in state.volumes.csi.all():
                if not is_listed(volume.namespace) or not volume.id.startswith(request.prefix):
                    continue
                if request.plugin_id and request.plugin_id != volume.plugin_id:
                    continue
                records = self._records(volume.key)
                if not request.node_id or any(id_.startswith(request.node_id) for id_ in records.attachments):
                    yield records

        def read() -> api.CSIListResponse:
            plugin = cache(self._plugin)
            found, token = page(matching(), lambda each: "\0".join(each.volume.key), request)
            # the right to list volumes does not include reading their context and parameters
            volumes = (
                each._replace(volume=replace(each.volume, context={}, parameters={})) for each in found
            )
            shown = tuple(_status(each, plugin(each.volume.plugin_id)) for each in volumes)
            return api.CSIListResponse(
                index=max(state.table_index("csi"), 1), volumes=shown, next_token=token
            )

        return await blocking(self._context, request, read, "csi")

    @handles(api.CSI_GET)
    @blocks_on("csi")
    def volume(self, request: api.IdQuery, call: Call) -> api.CSIVolumeResponse:
        """One volume by its id. Raises: NotFound."""
        records = self._records(_key(request))
        ids = (each.alloc_id for row in records.attachments.values() for each in row.claims)
        return api.CSIVolumeResponse(
            index=records.volume.modify_index,
            status=_status(records, self._plugin(records.volume.plugin_id)),
            allocations=self._allocations(ids, call),
        )

    @handles(api.CSI_PLUGIN_LIST)
    @blocks_on("csi", "nodes")
    def plugins(self, request: api.Query, call: Call) -> api.CSIPluginsResponse:
        """The plugins that have a task or a volume."""
        state = self._context.state
        ids = {each.plugin_id for each in state.volumes.csi.all()}
        ids |= {info.plugin_id for _, info in state.volumes.csi.instances()}
        found = tuple(self._plugin(each) for each in sorted(ids) if each.startswith(request.prefix))
        return api.CSIPluginsResponse(index=self._plugin_index(), plugins=found)

    @handles(api.CSI_PLUGIN_GET)
    async def plugin(self, request: api.IdQuery, call: Call) -> api.CSIPluginResponse:
        """One plugin by its id. Raises: NotFound."""
        state = self._context.state
        id_ = require(request.id, "a plugin id")

        def read() -> api.CSIPluginResponse:
            found = state.volumes.csi.instances(id_)
            if not found and not any(each.plugin_id == id_ for each in state.volumes.csi.all()):
                raise NotFound(
                    f"plugin not found: {id_[:130]!r}; `encamp plugin status` lists the CSI plugins"
                )
            instances = (
                api.PluginInstance(node_id=node.id, node_name=node.name, info=info) for node, info in found
            )
            return api.CSIPluginResponse(
                index=self._plugin_index(),
                plugin=replace(_summary(id_, found), instances=tuple(instances)),
                allocations=self._allocations((info.alloc_id for _, info in found), call),
            )

        return await blocking(self._context, request, read, "csi", "nodes")

    def _plugin_index(self) -> int:
        return max(1, *map(self._context.state.table_index, ("csi", "nodes")))

    def _plugin(self, plugin_id: str) -> api.CSIPlugin:
        return _summary(plugin_id, self._context.state.volumes.csi.instances(plugin_id))

    def _allocations(self, ids: Iterable[str], call: Call) -> tuple[Allocation, ...]:
        found = filter(None, map(self._context.state.alloc, dict.fromkeys(ids)))
        return in_list(
            self._context.state, (each for each in found if call.rights.has("read-job", each.namespace))
        )

    def _records(self, key: VolumeKey) -> VolumeRecords:
        records = self._context.state.volumes.csi.records(key)
        if records is None:
            raise NotFound(f"volume not found: {key[1][:130]!r}; `encamp volume status` lists the volumes")
        return records

    # ---- for nodes ----

    @handles(api.NODE_CSI_VOLUME)
    async def for_node(self, request: api.NodeCSIRequest, call: Call) -> api.NodeCSIResponse:
        """A volume with its secrets, for a node that has it attached or must make a controller call for it.

        Raises: NotFound.
        """
        node = authenticate(self._context.state, request.node_id, request.secret_id)
        records = self._context.state.volumes.csi.records(_key(request))
        not_found = NotFound(f"this node has no volume {request.id[:130]!r}")
        if records is None:
            raise not_found
        volume, attachments, pending_call = records
        own_call = pending_call if pending_call is not None and pending_call.node_id == node.id else None
        if own_call is None and node.id not in attachments:
            raise not_found
        secrets = CSISecrets()
        if volume.secret is not None:
            text = self._tokens.encrypter.open_secret(_TABLE, row_key(volume.key), volume.secret)
            secrets = msgspec.json.decode(text, type=CSISecrets)
        return api.NodeCSIResponse(
            index=self._context.state.index,
            volume=replace(volume, secret=None),
            secrets=secrets,
            attachment=attachments.get(node.id),
            call=own_call,
            target=attachments.get(own_call.target_node_id) if own_call is not None else None,
        )

    @handles(api.NODE_CSI_REPORT)
    async def report(self, request: api.NodeCSIReport, call: Call) -> api.Empty:
        """Note what a node has done with a volume. Raises: Conflict; the node then reports again."""
        context = self._context
        node = authenticate(context.state, request.node_id, request.secret_id)

        def change(records: VolumeRecords) -> VolumeRecords | None:
            if request.call is not None and request.call.node_id == node.id:
                return results.called(records, request.call, request.result, context.clock.now_ns())
            return results.unmounted(records, node.id, request.unmount) if request.unmount else records

        with suppress(NotFound):
            await self._leader().csi.change(_key(request), change, if_changed=True)
        return api.Empty(index=context.state.index)


#: the fields of a volume that its file sets as they are.
_SPECIFIED = (
    "id",
    "plugin_id",
    "external_id",
    "access_modes",
    "fs_type",
    "parameters",
    "context",
    "requested_capacity_min_bytes",
    "requested_capacity_max_bytes",
    "required_topologies",
    "preferred_topologies",
)


def _key(
    request: api.IdQuery
    | api.CSIRemoveRequest
    | api.CSIDetachRequest
    | api.NodeCSIRequest
    | api.NodeCSIReport,
) -> VolumeKey:
    return namespace_of(request.namespace), request.id


def _status(records: VolumeRecords, plugin: api.CSIPlugin) -> api.CSIVolumeStatus:
    attachments = tuple(map(_without_credentials, records.attachments.values()))
    return api.CSIVolumeStatus(
        volume=replace(records.volume, secret=None), attachments=attachments, plugin=plugin
    )


def _without_credentials(row: CSIAttachment) -> CSIAttachment:
    claims = tuple(replace(each, mount_options=None) for each in row.claims)
    return replace(row, claims=claims, mount_options=None, publish_context={})


def _summary(plugin_id: str, instances: list[tuple[Node, CSIPluginInfo]]) -> api.CSIPlugin:
    infos = [info for _, info in instances]
    known = next((each for each in infos if each.provider), None)
    return api.CSIPlugin(
        id=plugin_id,
        provider=known.provider if known else "",
        version=known.provider_version if known else "",
        controller_required=any(each.is_controller for each in infos),
        controllers_healthy=sum(each.is_controller and each.healthy for each in infos),
        controllers_expected=sum(each.is_controller for each in infos),
        nodes_healthy=sum(each.is_node and each.healthy for each in infos),
        nodes_expected=sum(each.is_node for each in infos),
    )
