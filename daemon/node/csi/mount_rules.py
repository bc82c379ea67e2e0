"""Derives what a node must do with a CSI volume from its own record and from the servers' attachment. Pure.

Theory: the record is stored before each call that mounts, and changed after each call that unmounts. So whatever was
begun is undone, even if it failed or timed out, and also after a restart of the agent. Unmounting needs no server.
"""

from collections.abc import Callable, Collection
from typing import Literal, NamedTuple

from daemon.api.csi import UnmountReport
from daemon.model.storage.csi import AttachmentState, ClaimState, CSIAttachment, NodeMounts


class Step(NamedTuple):
    """`mount` stages the volume if necessary, and publishes it for the allocation."""

    action: Literal["mount", "unpublish", "unstage"]
    alloc_id: str = ""


def next_steps(
    record: NodeMounts | None,
    row: CSIAttachment | None,
    asking: Collection[str],
    lives: Callable[[str], bool],
) -> list[Step]:
    """The steps that are possible now; they do not depend on each other.

    `asking`: the allocations whose tasks wait for the volume. `lives`: whether an allocation is here and has not ended.
    """
    is_current = row is not None and (record is None or record.attach_index == row.attach_index)
    users = [
        each.alloc_id
        for each in (row.claims if row is not None and is_current else ())
        if row is not None and row.is_usable_by(each.alloc_id) and lives(each.alloc_id)
    ]
    if record is not None and not record.targets and not users:
        return [Step("unstage")]
    ended = [each for each in (record.targets if record is not None else ()) if not lives(each)]
    return [
        *(Step("unpublish", each) for each in ended),
        *(Step("mount", each) for each in users if each in asking),
    ]


def report_of(
    record: NodeMounts | None, row: CSIAttachment | None, lives: Callable[[str], bool], error: str
) -> UnmountReport | None:
    """What the servers must still learn. `error`: why unmounting has failed."""
    if row is None or row.state not in (AttachmentState.ATTACHED, AttachmentState.UNMOUNTING):
        return None
    targets = record.targets if record is not None else {}
    over = [each.alloc_id for each in row.claims if each.is_over]
    released = tuple(each for each in over if each not in targets and not lives(each))
    is_unstaged = record is None and row.state == AttachmentState.UNMOUNTING and len(released) == len(over)
    if not released and not is_unstaged and bool(error) == bool(row.error):
        return None
    return UnmountReport(
        attach_index=row.attach_index, released=released, is_unstaged=is_unstaged, error=error
    )


def waits_for(row: CSIAttachment | None, alloc_id: str) -> str:
    """What keeps an allocation from mounting the volume, as far as the servers know; "": nothing, or a usual step."""
    claim = row.claim(alloc_id) if row is not None else None
    if row is None or claim is None:
        return "the servers"
    if claim.state == ClaimState.WAITING:
        return claim.waits_for
    if row.state == AttachmentState.ATTACHING:
        return row.waits_for or (row.error and f"its controller to attach it ({row.error})")
    return ""
