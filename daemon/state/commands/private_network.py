"""Commands about the private network. Pure."""

from daemon.model.networking.private_network import Attachment, NetworkSettings, Peer, Sighting
from daemon.state.commands.base import Command


class NetworkEnable(Command, frozen=True, kw_only=True):
    """Turn the private network on."""

    settings: NetworkSettings


class NetworkDisable(Command, frozen=True, kw_only=True):
    """Turn it off, unless jobs use it."""


class NetworkReport(Command, frozen=True, kw_only=True):
    """What a node has in the network, and how it sees others. The slot of `peer` is only a wish."""

    peer: Peer
    known_index: int = 0
    #: the id of the key with which the node was enrolled when it reported; "": it had none.
    key_id: str = ""
    attachments: tuple[Attachment, ...] = ()
    #: by the id of the node that was seen.
    sightings: dict[str, Sighting] = {}
