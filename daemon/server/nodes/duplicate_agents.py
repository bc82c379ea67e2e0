"""Finds two agents with the identity of one node: its data_dir was copied, with the machine or alone. Pure.

Theory: an agent takes a new name at each start, and numbers its writes under this name (`WriteId`). After a restart,
the old name never comes again. If it does come again with a new write, two agents are running. Then the one that came
later is refused as long as the other one is active. Agents that do not sign their writes are never refused.
"""

from dataclasses import dataclass

from daemon.model.write import WriteId
from daemon.rpc.timeouts import BEAT_S


def takeover_after_s(interval_s: float) -> float:
    """After this silence the first agent is gone, and the other may be the node: two heartbeats and a little more."""
    return 2 * interval_s + 1


@dataclass(slots=True)
class _Writers:
    """The agents that claim to be one node, by the names under which they write."""

    current: str
    number: int
    heard_s: float
    #: the previous agent, and the number of its last write.
    former: str = ""
    former_number: int = 0
    #: the agent that is refused.
    duplicate: str = ""


class DuplicateAgents:
    """Which agent is each node, as the leader sees it."""

    def __init__(self) -> None:
        self._writers: dict[str, _Writers] = {}

    def forget(self, node_id: str) -> None:
        """The node is gone."""
        self._writers.pop(node_id, None)

    def is_last(self, node_id: str, write: WriteId) -> bool:
        """True when the node has sent no heartbeat since this one."""
        known = self._writers.get(node_id)
        return known is not None and (known.current, known.number) == (write.writer, write.number)

    def is_current(
        self, node_id: str, write: WriteId | None, now_s: float, interval_s: float = BEAT_S
    ) -> bool:
        """True when this agent is the node. False: another one is, and is active. `interval_s`: between heartbeats."""
        if write is None:
            return True
        known = self._writers.get(node_id)
        if known is None or (
            write.writer == known.duplicate and now_s - known.heard_s > takeover_after_s(interval_s)
        ):
            self._writers[node_id] = _Writers(write.writer, write.number, now_s)
            return True
        if write.writer == known.duplicate:
            return False
        if write.writer == known.current:
            known.number, known.heard_s = max(known.number, write.number), now_s
            return True
        if write.writer == known.former:
            if write.number <= known.former_number:
                return True  # a late copy
            self._writers[node_id] = _Writers(write.writer, write.number, now_s, duplicate=known.current)
            return True
        self._writers[node_id] = _Writers(write.writer, write.number, now_s, known.current, known.number)
        return True
