"""Commands about CSI volumes. Pure."""

from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.storage.csi import ControllerCall, CSIAttachment, CSIVolume
from daemon.state.commands.base import Command


class CSIUpdate(Command, frozen=True, kw_only=True):
    """Change the records of one volume, unless they have changed since `volume.modify_index`; 0: it is new."""

    volume: CSIVolume
    #: otherwise the stored one stays: a rotation of the root keys replaces it without changing the index.
    sets_secret: bool = False
    attachments: tuple[CSIAttachment, ...] = ()
    #: the nodes whose attachments are removed.
    detached: tuple[str, ...] = ()
    call: ControllerCall | None = None
    #: remove the volume with all its records.
    is_removed: bool = False
    #: a placement that was not possible before may be possible now.
    makes_room: bool = False
    evaluations: tuple[Evaluation, ...] = ()
