"""Resolves aliases in the private network, by the same rules as on one machine. Pure."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from daemon.model.job import Job, TaskGroup
from daemon.model.networking.private_network import DEFAULT_SEGMENT, Attachment, aliases_by_segment


class Nodes(NamedTuple):
    """The peers whose allocations are named only if an alias has no better ones, and single such allocations."""

    silent: frozenset[str] = frozenset()
    lost: frozenset[str] = frozenset()
    failing_allocs: frozenset[str] = frozenset()

    def preference(self, attachment: Attachment) -> tuple[bool, bool, bool]:
        node_id = attachment.node_id
        return (
            node_id not in self.silent,
            node_id not in self.lost,
            attachment.alloc_id not in self.failing_allocs,
        )


def addresses_by_alias(
    job: Job, group: TaskGroup, attachments: Collection[Attachment], nodes: Nodes
) -> dict[str, tuple[str, ...]]:
    """What an allocation of this group resolves. An alias of its own job is never another job's, or a public name."""
    joined = aliases_by_segment(group.networks[0]).keys()
    own: dict[str, list[Attachment]] = {alias: [] for alias in _declared(job, joined)}
    foreign = defaultdict(list)
    for attachment in attachments:
        if attachment.namespace != job.namespace:
            continue
        is_own = attachment.job_id == job.owner_id
        for name in attachment.segments.keys() & joined:
            for alias in attachment.segments[name]:
                if is_own:
                    own.setdefault(alias, []).append(attachment)
                elif name != DEFAULT_SEGMENT:
                    foreign[alias].append(attachment)
    return {alias: _chosen(candidates, nodes) for alias, candidates in (foreign | own).items()}


def _declared(job: Job, joined: Collection[str]) -> Iterator[str]:
    if job.run is not None:
        yield from job.run.aliases
    for group in job.task_groups:
        segments = aliases_by_segment(group.networks[0]) if group.networks else {}
        for name in segments.keys() & joined:
            yield from segments[name]


def _chosen(candidates: Iterable[Attachment], nodes: Nodes) -> tuple[str, ...]:
    listed = [attachment for attachment in candidates if attachment.is_listed]
    best = max(map(nodes.preference, listed), default=None)
    usable = {
        attachment.alloc_id: attachment for attachment in listed if nodes.preference(attachment) == best
    }
    # with start-first, the old allocation keeps the name until it stops
    return tuple(
        sorted(attachment.address for attachment in usable.values() if attachment.overlaps not in usable)
    )
