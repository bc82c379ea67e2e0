"""NodeCodes: nodes as small integers, with their current epochs. Pure.

Theory: a block of placements refers to many nodes, and stores each as a code of 4 bytes. The check "has any of these
nodes changed since the plan was made" is then one comparison of two tuples. A code means a pair (id, name), so an
allocation keeps the name that its node had at that time. Codes are never reused, and snapshots contain them.
"""

from contextlib import suppress

from daemon.model.alloc import picked

#: epoch of a node that does not exist.
GONE = -1


class NodeCodes:
    """Codes of (node id, node name) pairs, and the epoch of each now."""

    __slots__ = ("_codes", "_current", "_epochs", "_latest", "_of_node", "ids", "names")

    def __init__(self) -> None:
        self._codes: dict[tuple[str, str], int] = {}
        self.ids: list[str] = []
        self.names: list[str] = []
        self._of_node: dict[str, list[int]] = {}
        self._latest: dict[str, int] = {}
        self._current: dict[str, int] = {}
        #: current epochs by code.
        self._epochs: list[int] = []

    def set_epoch(self, node_id: str, epoch: int) -> None:
        """The node now has this epoch; GONE when it was removed."""
        if epoch == GONE:
            self._current.pop(node_id, None)
        else:
            self._current[node_id] = epoch
        for code in self.of_node(node_id):
            self._epochs[code] = epoch

    def of_node(self, node_id: str) -> list[int]:
        """All codes that mean this node."""
        return self._of_node.get(node_id, [])

    def codes_for(self, ids: tuple[str, ...], names: tuple[str, ...]) -> list[int]:
        """Codes of the pairs. A new pair gets a new code."""
        # a node seldom changes its name, and comparing the names is cheaper than hashing the pairs
        with suppress(KeyError):
            codes = list(picked(self._latest, ids))
            if picked(self.names, codes) == names:
                return codes
        return [self._code(pair) for pair in zip(ids, names, strict=True)]

    def epochs_of(self, codes: list[int]) -> tuple[int, ...]:
        """Current epochs of the nodes that these codes mean; GONE where the node no longer exists."""
        return picked(self._epochs, codes)

    def load(self, ids: list[str], names: list[str]) -> None:
        """Append pairs from a snapshot, in order."""
        for pair in zip(ids, names, strict=True):
            self._code(pair)

    def _code(self, pair: tuple[str, str]) -> int:
        code = self._codes.get(pair)
        if code is not None:
            return code
        code = self._codes[pair] = self._latest[pair[0]] = len(self.ids)
        self.ids.append(pair[0])
        self.names.append(pair[1])
        self._epochs.append(self._current.get(pair[0], GONE))
        self._of_node.setdefault(pair[0], []).append(code)
        return code
