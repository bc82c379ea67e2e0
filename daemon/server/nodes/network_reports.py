"""Turns a node's report about the private network into a log entry. Pure.

A node states only addresses. Whose an allocation is, and which segments it has, comes from the job.
"""

from msgspec.structs import replace

from daemon.api.private_network import NetworkReportRequest
from daemon.model.errors import InvalidInput
from daemon.model.networking.private_network import (
    ENDPOINTS_MAX,
    Attachment,
    Peer,
    aliases_by_segment,
    is_endpoint,
    is_public_key,
)
from daemon.state.commands import NetworkReport
from daemon.state.state import State


def entry_for(state: State, request: NetworkReportRequest, time_ns: int) -> NetworkReport | None:
    """None if the report has nothing new. Raises: InvalidInput."""
    _check(request)
    network = state.private_network
    stored = network.member(request.node_id)
    known = {attachment.alloc_id: attachment for attachment in stored.attachments} if stored else {}
    completed = (_completed(state, request.node_id, reported, known) for reported in request.attachments)
    attachments = tuple(filter(None, completed))
    sightings = {}
    for node_id, endpoint in request.sightings.items():
        if (seen := network.member(node_id)) is not None:
            sighting = seen.peer.seen_at(endpoint, request.node_id)
            if network.is_news(node_id, sighting):
                sightings[node_id] = sighting
    if stored is not None and not sightings:
        reported = request.public_key, request.endpoints, attachments
        if reported == (stored.peer.public_key, stored.peer.endpoints, stored.attachments):
            return None
    key = state.keys.of_node(request.node_id)
    return NetworkReport(
        time_ns=time_ns,
        peer=Peer(
            node_id=request.node_id,
            slot=request.slot,
            public_key=request.public_key,
            endpoints=request.endpoints,
        ),
        known_index=request.known_index,
        key_id=key.id if key is not None else "",
        attachments=attachments,
        sightings=sightings,
    )


def _check(request: NetworkReportRequest) -> None:
    """The other nodes pass these values to `wg` and `nft`."""
    if not is_public_key(request.public_key):
        raise InvalidInput("the report has no valid WireGuard key")
    endpoints = (*request.endpoints, *request.sightings.values())
    if len(request.endpoints) > ENDPOINTS_MAX or not all(map(is_endpoint, endpoints)):
        raise InvalidInput(f"a report has at most {ENDPOINTS_MAX} endpoints, each written as ADDRESS:PORT")
    alloc_ids = {attachment.alloc_id for attachment in request.attachments}
    addresses = {attachment.address for attachment in request.attachments}
    if not len(alloc_ids) == len(addresses) == len(request.attachments):
        raise InvalidInput("each allocation of a report needs one address of its own")


def _completed(
    state: State, node_id: str, reported: Attachment, known: dict[str, Attachment]
) -> Attachment | None:
    """None if the node has no such allocation. One that the servers have forgotten may still be running."""
    if (earlier := known.get(reported.alloc_id)) is not None:
        return replace(earlier, address=reported.address, is_listed=reported.is_listed)
    alloc = state.alloc(reported.alloc_id)
    if alloc is None or alloc.node_id != node_id:
        return None
    job = state.job_version(alloc.namespace, alloc.job_id, alloc.job_version)
    group = job.group(alloc.task_group) if job is not None else None
    if job is None or group is None or not (group.networks and group.networks[0].is_bridged):
        return None
    return Attachment(
        alloc_id=alloc.id,
        address=reported.address,
        is_listed=reported.is_listed,
        node_id=node_id,
        namespace=alloc.namespace,
        name=alloc.name,
        job_id=job.owner_id,
        segments=aliases_by_segment(group.networks[0]),
        overlaps=alloc.overlaps,
        is_guest=not group.uses_private_network,
    )
