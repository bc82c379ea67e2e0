"""Follows what the servers know about killed nodes and their work, for the workload `fleet`."""

import json
import time
from collections.abc import Collection
from typing import Any

from daemon.api import catalog as api
from daemon.rpc.client import Client

LIMIT_S = 50.0


class Losses:
    """`expect` before the nodes are killed, then `follow` until all their work runs elsewhere. Times are monotonic."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._index = 0
        #: nodes that are not known as down yet, and all that were killed.
        self._up: set[str] = set()
        self._killed: frozenset[str] = frozenset()
        #: allocations on them that have no successor yet, and successors that do not run yet.
        self._lost: set[str] = set()
        self._starting: set[str] = set()
        self.first_at = self.down_at = self.placed_at = self.running_at = 0.0
        #: nodes that live, and that the servers took for down.
        self.mistakes = 0

    async def expect(self, node_ids: Collection[str]) -> None:
        """Note what runs on the nodes that are about to die."""
        self._killed, self._up = frozenset(node_ids), set(node_ids)
        for node_id in node_ids:
            answer = await self._client.call(api.ALLOC_LIST, api.AllocListRequest(node=node_id), timeout_s=60)
            self._lost.update(alloc.id for alloc in answer.allocations if not alloc.terminal)
            self._index = max(self._index, answer.index)
        assert self._lost, "the nodes that are to die have no work"

    async def follow(self) -> None:
        """Read the event stream until every lost allocation has a successor that runs."""
        request = api.EventStreamRequest(topics=("Node", "Allocation"), index=self._index)
        until = time.monotonic() + LIMIT_S
        async with self._client.stream(api.EVENT_STREAM, request) as stream:
            while self._up or self._lost or self._starting:
                assert time.monotonic() < until, (
                    f"after {LIMIT_S:g} s, not down: {self._up}; not replaced: {self._lost}; not running: "
                    f"{self._starting}; {self.mistakes} others were taken for down"
                )
                line = await stream.recv()
                assert line is not None, "the event stream has ended"
                for event in json.loads(line).get("Events", ()):
                    self._hear(event["Topic"], event["Payload"][event["Topic"]])

    def _hear(self, topic: str, row: dict[str, Any]) -> None:
        now = time.monotonic()
        if topic == "Node":
            if row["Status"] != "down":
                return
            if row["ID"] not in self._killed:
                self.mistakes += 1
            elif row["ID"] in self._up:
                self._up.discard(row["ID"])
                self.first_at = self.first_at or now
                self.down_at = now
        elif row.get("PreviousAllocation") in self._lost:
            self._lost.discard(row["PreviousAllocation"])
            # the successor may be on a dead node that is not known as down yet
            (self._lost if row["NodeID"] in self._killed else self._starting).add(row["ID"])
            self.placed_at = now
        elif row["ID"] in self._starting and row["ClientStatus"] == "running":
            self._starting.discard(row["ID"])
            self.running_at = now
