"""What only the leader knows about health. It is not replicated, so no log entry may read it. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from daemon.state.job_index import JobKey


class RouteFailure(NamedTuple):
    """`is_total`: nearly all requests fail."""

    text: str
    is_total: bool


class Observations(NamedTuple):
    """It is replaced as a whole, so that readers notice a change by its identity."""

    #: silent nodes that are spared after a time without a leader.
    unheard_nodes: Collection[str] = frozenset()
    #: the jobs with a route whose requests keep failing.
    route_failures: Mapping[JobKey, RouteFailure] = {}
