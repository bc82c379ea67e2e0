"""Patching: the record of `encamp cluster patch`, which takes one machine at a time. Pure.

Theory: the user's computer runs the command, so no agent runs a program for it. The servers keep the record and decide
each step, so that a repeated command goes on where the last one has ended.
"""

from enum import StrEnum

from daemon.model.base import Wire


class Stage(StrEnum):
    DRAINING = "draining"
    RUNNING = "running"
    REBOOTING = "rebooting"
    RETURNING = "returning"


class Turn(Wire, frozen=True, kw_only=True):
    """Of one machine."""

    machine_id: str
    #: before the command.
    boot_id: str = ""
    has_node: bool = False
    took_work: bool = False
    stage: Stage = Stage.DRAINING
    exit_code: int = 0
    #: while it reboots: when the command ended. While it returns: since when the cluster is healthy, or 0.
    since_ns: int = 0


class Patching(Wire, frozen=True, kw_only=True):
    #: a random id of the command that drives it. A later one takes its place.
    driver: str
    reboots: bool = True
    updated_ns: int = 0
    #: ids of the machines that it has yet to finish.
    pending: tuple[str, ...] = ()
    #: the jobs that were not healthy when it began, and so are not awaited.
    excused: tuple[tuple[str, str], ...] = ()
    turn: Turn | None = None
    #: why it has stopped.
    failure: str = ""
