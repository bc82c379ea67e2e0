"""Commands about the intentions of the service mesh. Pure."""

from daemon.model.networking.intention import Intention
from daemon.state.commands.base import Command


class IntentionUpsert(Command, frozen=True, kw_only=True):
    """Create an intention; with `replace`, also one that exists."""

    intention: Intention
    replace: bool = False


class IntentionDelete(Command, frozen=True, kw_only=True):
    """Remove an intention. Both names are `NAMESPACE/SERVICE`."""

    source: str
    destination: str
