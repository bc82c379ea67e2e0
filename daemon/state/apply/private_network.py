"""Apply: the private network. Pure.

Not here: a node stops being a member when it is removed or its key is revoked (draft.py).
"""

from msgspec.structs import replace

from daemon.model.errors import Conflict, EncampError, PermissionDenied
from daemon.model.networking.private_network import MEMBERS_MAX, SLOTS, EnabledNetwork, Member, Peer, Sighting
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.private_network import NetworkDisable, NetworkEnable, NetworkReport
from daemon.state.private_network import PrivateNetworkView

_NAMED_MAX = 5


@applies(NetworkEnable)
def apply_enable(draft: Draft, command: NetworkEnable) -> None:
    """Other settings would change the addresses of running allocations, so they are refused."""
    stored = PrivateNetworkView(draft.tables).settings
    if stored is None:
        draft.put(draft.tables.network, EnabledNetwork(settings=command.settings))
    elif stored != command.settings:
        draft.changes.result = Conflict(
            f"the private network is on, with the subnet {stored.subnet} and the port {stored.port}; to change "
            "them, run `encamp cluster network disable` first"
        )


@applies(NetworkDisable)
def apply_disable(draft: Draft, command: NetworkDisable) -> None:
    view = PrivateNetworkView(draft.tables)
    if users := sorted(view.users()):
        names = [f"{job_id}@{namespace}" for namespace, job_id in users[:_NAMED_MAX]]
        more = f" and {len(users) - _NAMED_MAX} more" if len(users) > _NAMED_MAX else ""
        draft.changes.result = Conflict(
            f"the private network stays on, because jobs use it: {', '.join(names)}{more}; stop them, or deploy "
            'them without `spread` and mode = "private"'
        )
        return
    for member in view.members():
        draft.remove(draft.tables.network_members, member.peer.node_id)
    draft.remove(draft.tables.network, "")


@applies(NetworkReport)
def apply_report(draft: Draft, command: NetworkReport) -> None:
    """Store a node's row. Its attachments count only with addresses of its own slot."""
    tables = draft.tables
    view = PrivateNetworkView(tables)
    enabled = tables.network.get("")
    if enabled is None:
        draft.changes.result = Conflict("the private network is off")
        return
    if refusal := _refusal(draft, view, command):
        draft.changes.result = refusal
        return
    stored = view.member(command.peer.node_id)
    if stored is None:
        peer = _admitted(view, enabled, command.peer)
        draft.put(tables.network, replace(enabled, last_slot=peer.slot))
    else:
        peer = replace(stored.peer, public_key=command.peer.public_key, endpoints=command.peer.endpoints)
    attachments = tuple(
        attachment
        for attachment in command.attachments
        if enabled.settings.is_for_allocs(peer.slot, attachment.address)
    )
    if stored is None or (peer, attachments) != (stored.peer, stored.attachments):
        draft.put(
            tables.network_members, Member(peer=peer, attachments=attachments, report_index=draft.index)
        )
    for node_id, sighting in command.sightings.items():
        seen = view.member(node_id)
        if seen is not None and view.is_news(node_id, sighting):
            draft.put(tables.network_members, replace(seen, peer=replace(seen.peer, sighting=sighting)))


def _refusal(draft: Draft, view: PrivateNetworkView, command: NetworkReport) -> EncampError | None:
    peer = command.peer
    key = draft.tables.keys.get(command.key_id)
    if draft.tables.nodes.get(peer.node_id) is None or (key is not None and key.revoked):
        return PermissionDenied(f"node {peer.node_id} was removed, or its key was revoked")
    stored = view.member(peer.node_id)
    if stored is not None and stored.report_index > command.known_index:
        return Conflict("a later report of this node has overtaken this one", is_overtaken=True)
    others = [member.peer for member in view.members() if member is not stored]
    if any(other.public_key == peer.public_key for other in others):
        return Conflict("another node has this WireGuard key; delete private-network/ in the state directory")
    if len(others) >= MEMBERS_MAX:
        return Conflict(
            f"the private network has its limit of {MEMBERS_MAX} nodes; `encamp cluster remove` makes room"
        )
    return None


def _admitted(view: PrivateNetworkView, enabled: EnabledNetwork, wish: Peer) -> Peer:
    """A new member, with its slot."""
    taken = {member.peer.slot for member in view.members()}
    in_turn = (*SLOTS[enabled.last_slot :], *SLOTS)
    slot = next(slot for slot in (wish.slot, *in_turn) if slot in SLOTS and slot not in taken)
    # nobody is there to see the first one
    sighting = None if taken else Sighting()
    return replace(wish, slot=slot, sighting=sighting)
