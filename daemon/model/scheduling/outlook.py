"""Where the groups of a job in the private network run, and what the loss of one machine does to each. Pure."""

from enum import StrEnum

from daemon.model.base import Wire


class OnLoss(StrEnum):
    #: an instance on another node goes on.
    CONTINUES = "continues"
    #: a standby takes over.
    FAILS_OVER = "fails-over"
    #: it is down until it has started on another node.
    REPLACED = "replaced"
    #: it is down until its node returns.
    WAITS = "waits"
    #: it has no instance that keeps running.
    NOT_RUNNING = "not-running"


class GroupOutlook(Wire, frozen=True, kw_only=True):
    """One group, once its deployment is complete."""

    group: str
    #: the name of each instance's node. Among equally good nodes, the deployment may take others.
    nodes: tuple[str, ...] = ()
    on_loss: OnLoss = OnLoss.NOT_RUNNING
    #: the volumes that keep its instances on their nodes.
    volumes: tuple[str, ...] = ()
    #: it has several instances, and those volumes keep all of them on one node.
    is_held_together: bool = False
    #: the groups that it depends on, also through others, and that wait for their nodes.
    needs: tuple[str, ...] = ()
    #: nothing keeps it on a node yet, but an image that is not pinned yet may declare a VOLUME.
    may_get_volume: bool = False
