"""Commands about dynamic host volumes. Pure."""

from __future__ import annotations

from typing import ClassVar

from daemon.model.evaluation import Evaluation
from daemon.model.volume import DynamicVolume, VolumeClaim
from daemon.state.commands.base import Command


class VolumesPut(Command, frozen=True, kw_only=True):
    """Create or change records of dynamic host volumes: all of them, or none.

    A record with a revision has the `modify_index` of the one that it was made from, and replaces only that one.
    """

    volumes: tuple[DynamicVolume, ...]
    evaluations: tuple[Evaluation, ...] = ()


class VolumesForget(Command, frozen=True, kw_only=True):
    """Remove records of dynamic host volumes, with the claims on them."""

    newer: ClassVar[dict[str, int]] = {**Command.newer, "evaluations": 2}

    volume_ids: tuple[str, ...]
    evaluations: tuple[Evaluation, ...] = ()


class VolumeClaimRemove(Command, frozen=True, kw_only=True):
    """Remove one claim of a sticky group."""

    since: ClassVar[int] = 3

    claim: VolumeClaim
    evaluations: tuple[Evaluation, ...] = ()
