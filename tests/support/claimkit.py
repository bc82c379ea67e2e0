"""CSI against a server alone: nodes that say that they have a plugin, and that do what the test tells them."""

from daemon.api import catalog as api
from daemon.model.job import VolumeRequest
from daemon.model.levels import ATTRIBUTE, LEVEL
from daemon.model.node import CSIPluginInfo
from daemon.model.storage.csi import CSI_MODES, CallResult, CSISecrets, CSIVolume
from tests.support.serverkit import make_job, make_node


def specification(id_="data", **facts):
    return CSIVolume(**{"id": id_, "plugin_id": "p", "access_modes": CSI_MODES, **facts})


def user(name="db", source="data", *, count=1, job=None, group=None, **request):
    request = VolumeRequest(name="v", type="csi", source=source, **{"access_mode": CSI_MODES[0], **request})
    return make_job(name, count=count, group={"volumes": {"v": request}, **(group or {})}, **(job or {}))


async def plugin_node(kit, name="n1", *, node=None, **facts):
    info = CSIPluginInfo(
        **{"plugin_id": "p", "type": "node", "healthy": True, "node_id": f"id-of-{name}", **facts}
    )
    attributes = {**make_node().attributes, ATTRIBUTE: str(LEVEL)}
    return await kit.node(name, **{"attributes": attributes, "csi_plugins": (info,), **(node or {})})


def records(kit, id_="data"):
    return kit.server.context.state.volumes.csi.records(("default", id_))


def attachment(kit, node, id_="data"):
    return records(kit, id_).attachments.get(node.id)


async def report(kit, node, id_="data", **fields):
    await kit.call(
        api.NODE_CSI_REPORT, api.NodeCSIReport(node_id=node.id, secret_id=node.secret_id, id=id_, **fields)
    )


async def answer(kit, action, id_="data", **result):
    """Answer the next controller call, which must be this one."""
    call = await kit.until(f"the call to {action}", lambda: records(kit, id_).call, 60)
    assert call.action == action
    await report(kit, kit.nodes[call.node_id], id_, call=call, result=CallResult(**result))
    return call


async def ready_volume(kit, id_="data", *, attachable=False, secrets=None, **facts):
    volume = specification(id_, external_id=f"vol-{id_}", **facts)
    await kit.call(api.CSI_PUT, api.CSIPutRequest(volume=volume, secrets=secrets or CSISecrets()))
    if records(kit, id_).volume.state != "ready":
        await answer(kit, "validate", id_, is_attachable=attachable)
