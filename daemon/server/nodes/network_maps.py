"""What each node must know about the private network. Every server derives it from its own state.

A node gets all peers, but only the allocations that share a segment with one of its own. So a deployment wakes the
nodes that run its project, and no node learns the names of other teams' services.
"""

import hashlib
from collections import defaultdict
from functools import cached_property

from msgspec.structs import replace

from daemon.aio.signal import Signal
from daemon.model.alloc import AllocOutline
from daemon.model.base import Wire, encode
from daemon.model.job import Job
from daemon.model.networking.private_network import Attachment, Directory, Roster
from daemon.model.node import Node
from daemon.state.changes import Changes
from daemon.state.state import State


def version_of(part: Wire) -> str:
    """The same on all servers, so that a node can change its server."""
    return hashlib.sha256(encode(part)).hexdigest()[:24]


class Maps:
    """The maps of one moment. Each part is derived when a node first asks for it."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._network = state.private_network

    @cached_property
    def roster(self) -> Roster:
        peers = []
        for member in self._network.members():
            if (node := self._state.node(member.peer.node_id)) is not None:
                peers.append(replace(member.peer, name=node.name, is_lost=node.is_absent))
        return Roster(settings=self._network.settings, peers=tuple(peers))

    @cached_property
    def roster_version(self) -> str:
        return version_of(self.roster)

    def directory(self, node_id: str) -> Directory:
        member = self._network.member(node_id)
        if member is None:
            return Directory()
        segments = {key for attachment in member.attachments for key in attachment.segment_keys}
        by_id = {attachment.alloc_id: attachment for key in segments for attachment in self._by_segment[key]}
        attachments = tuple(by_id[alloc_id] for alloc_id in sorted(by_id))
        failing = tuple(sorted(self._failing.intersection(by_id)))
        return Directory(attachments=attachments, hosting_jobs=self._hosting_jobs, failing=failing)

    @cached_property
    def _failing(self) -> set[str]:
        allocs = (alloc for key in self._network.users() for alloc in self._state.alloc_outlines(*key))
        return {alloc.id for alloc in allocs if _is_failing(alloc)}

    @cached_property
    def _by_segment(self) -> dict[tuple[str, str], list[Attachment]]:
        by_segment = defaultdict(list)
        for member in self._network.members():
            for attachment in map(self._with_role, member.attachments):
                for key in attachment.segment_keys:
                    by_segment[key].append(attachment)
        return by_segment

    def _with_role(self, attachment: Attachment) -> Attachment:
        state = self._state
        alloc = state.alloc(attachment.alloc_id) if len(state.table("databases")) else None
        if alloc is None or state.databases.of_alloc(alloc) is None:
            return attachment
        is_listed = attachment.is_listed and not state.databases.is_standby(alloc)
        return replace(attachment, database=alloc.task_group, is_listed=is_listed)

    @cached_property
    def _hosting_jobs(self) -> tuple[tuple[str, str], ...]:
        """A job with only one version has no allocation of another mode."""
        jobs = (self._state.job(*key) for key in sorted(self._network.users()))
        return tuple(job.key for job in jobs if job is not None and job.version > 0)


class NetworkMaps:
    """Consumer of changes; the queries of nodes wait on `changed`."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._is_enabled = state.private_network.settings is not None
        self.current = Maps(state)
        self.changed = Signal()

    def observe(self, changes: Changes) -> None:
        if (
            changes.reset
            or "network" in changes.tables
            or "databases" in changes.tables
            or (self._is_enabled and _concerns_maps(self._state, changes))
        ):
            self._is_enabled = self._state.private_network.settings is not None
            self.current = Maps(self._state)
            self.changed.notify()


def _concerns_maps(state: State, changes: Changes) -> bool:
    if any(_of_node(before) != _of_node(after) for before, after in changes.nodes):
        return True
    for old, new in changes.allocs:
        if (
            new is not None
            and _is_failing(old) != _is_failing(new)
            and _is_private(state.job(new.namespace, new.job_id))
        ):
            return True
    return any(_is_private(before) or _is_private(after) for before, after in changes.jobs)


def _is_failing(alloc: AllocOutline | None) -> bool:
    return alloc is not None and alloc.condition is not None and alloc.condition.is_failing


def _of_node(node: Node | None) -> tuple[str, bool] | None:
    return None if node is None else (node.name, node.is_absent)


def _is_private(job: Job | None) -> bool:
    return job is not None and job.uses_private_network
