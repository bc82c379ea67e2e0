"""The part of `job plan` that shows where services run, and which survive the loss of a machine. Pure."""

from collections import Counter
from collections.abc import Sequence

from daemon.cli.terminal.text import Report, Styled, clean, first_of, table, title
from daemon.model.scheduling.outlook import GroupOutlook, OnLoss

_NODES_MAX = 5


def outlook(groups: Sequence[GroupOutlook]) -> Report:
    running = [group for group in groups if group.on_loss is not OnLoss.NOT_RUNNING]
    if not running:
        return []
    rows = [(clean(group.group), clean(_nodes(group)), clean(_on_loss(group))) for group in running]
    lines: Report = [title("Placement:"), *table(("Service", "Nodes", "If one of its nodes is lost"), rows)]
    for group in running:
        if group.is_held_together:
            text = (
                f'All {len(group.nodes)} replicas of "{group.group}" are on one node, because they share '
                f"{_volumes(group)}. `encamp help deploy` shows the alternatives."
            )
            lines.append(Styled(clean(text), "yellow"))
    return [*lines, "Where several nodes suit, the deployment may choose others.", ""]


def _nodes(group: GroupOutlook) -> str:
    names = [name if count == 1 else f"{name} ({count})" for name, count in Counter(group.nodes).items()]
    return first_of(names, _NODES_MAX)


def _volumes(group: GroupOutlook) -> str:
    noun = "the volume" if len(group.volumes) == 1 else "the volumes"
    return f"{noun} {', '.join(group.volumes)}"


def _on_loss(group: GroupOutlook) -> str:
    if group.on_loss is OnLoss.CONTINUES:
        text = "keeps running"
    elif group.on_loss is OnLoss.FAILS_OVER:
        text = "goes on within 30 s, and loses no commit"
    elif group.may_get_volume:
        text = "starts on another node, unless its image has a VOLUME"
    elif group.on_loss is OnLoss.REPLACED:
        text = "starts on another node"
    elif group.volumes:
        text = f"down: it stays with {_volumes(group)}"
    else:
        text = "down: no other node can take it"
    return f"{text}; needs {', '.join(group.needs)}" if group.needs else text
