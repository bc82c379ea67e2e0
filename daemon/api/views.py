"""Messages of the view stream: the part of a table that a user watches, kept up to date. Pure.

The client opens one stream with the first ViewSpec, and sends another one as data whenever it shows something else.
The server answers with frames, at most four a second, and none while nothing changes.
"""

from typing import Any

from daemon.api.access import InCluster
from daemon.api.base import Empty, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire


class ViewSpec(Wire, frozen=True, kw_only=True):
    """What the client shows. `serial` returns with each frame, so that the client recognizes answers to earlier
    specs."""

    serial: int = 0
    #: jobs, allocs, nodes, evals, deployments or services.
    table: str = "jobs"
    #: "*": all namespaces.
    namespace: str = "*"
    #: only what belongs to this job, or to this node.
    job: str = ""
    node: str = ""
    #: only rows in which this regular expression is found; `invert`: only the others.
    search: str = ""
    invert: bool = False
    #: name of a column; "": the order of the table.
    sort: str = ""
    reverse: bool = False
    #: the rows to send, counted in the matching ones.
    start: int = 0
    count: int = 200
    #: the row whose position is asked for.
    key: str = ""
    #: also send the capacity of the region, with this many of its busiest nodes.
    busiest: int = 0
    #: for nodes: also send their allocations, if there are few.
    with_allocs: bool = False


class ViewRequest(Query, frozen=True, kw_only=True):
    """Open a view."""

    spec: ViewSpec = ViewSpec()
    #: leave `overview` empty, which spares the server a pass over all tables.
    without_counts: bool = False


class Overview(Wire, frozen=True, kw_only=True):
    """Counts by status."""

    nodes: dict[str, int] = {}
    jobs: dict[str, int] = {}
    allocs: dict[str, int] = {}
    evals: dict[str, int] = {}
    deployments: dict[str, int] = {}


class RecentEvent(Wire, frozen=True, kw_only=True):
    """An event for the operator's overview. `status`: the word that gives it its colour."""

    time_ns: int
    status: str
    text: str


class KnownServer(Wire, frozen=True, kw_only=True):
    """A server of the region. `status`: what the gossip says of it; unknown if it says nothing."""

    name: str
    address: str
    status: str


class Capacity(Wire, frozen=True, kw_only=True):
    """What is reserved on all nodes and what they have, in MHz and MB, and the rows of the busiest nodes."""

    cpu: int = 0
    cpu_total: int = 0
    memory_mb: int = 0
    memory_total_mb: int = 0
    columns: tuple[str, ...] = ()
    rows: tuple[tuple[Any, ...], ...] = ()


class ViewFrame(Wire, frozen=True, kw_only=True):
    """What can be seen now. The first cell of a row is its key."""

    serial: int = 0
    index: int = 0
    #: the server that answers, its region, and the leader that it follows; "" when there is none.
    server: str = ""
    region: str = ""
    leader: str = ""
    #: time since the server last heard from the leader.
    last_contact_ns: int = 0
    servers: tuple[KnownServer, ...] = ()
    overview: Overview = Overview()
    #: the newest first.
    lately: tuple[RecentEvent, ...] = ()
    columns: tuple[str, ...] = ()
    rows: tuple[tuple[Any, ...], ...] = ()
    start: int = 0
    #: rows that match the search, out of those that were searched, out of all.
    matching: int = 0
    searched: int = 0
    total: int = 0
    #: position of the row with the key of the spec; -1: it is not there.
    position: int = -1
    #: the caller's key may change nothing.
    read_only: bool = False
    #: for a token: namespace -> its capabilities there; "" has those for nodes. None: the key decides.
    capabilities: dict[str, tuple[str, ...]] | None = None
    #: why the spec cannot be answered.
    problem: str = ""
    capacity: Capacity | None = None
    #: the allocations on the nodes in `rows`; no columns: they were not asked for, or there are too many.
    alloc_columns: tuple[str, ...] = ()
    alloc_rows: tuple[tuple[Any, ...], ...] = ()


# fmt: off
#: each table, count and event in a frame is filtered by its own capability.
VIEW_STREAM = Operation(
    "View.Stream", ViewRequest, Empty, Kind.LOCAL_READ, is_stream=True,
    needs=InCluster("self:read"), http="GET /v1/encamp/view")
