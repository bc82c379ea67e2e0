"""Why a group was placed or not placed: counts, and an explanation in plain words. Pure."""

from daemon.model.base import Wire

#: the class under which nodes without a class are counted.
NO_CLASS = "(none)"


class NodeScore(Wire, frozen=True, kw_only=True):
    """Scores of one node. The five best nodes are kept."""

    node_id: str
    norm_score: float
    scores: dict[str, float] = {}


class NearestMiss(Wire, frozen=True, kw_only=True):
    """The node that came closest, and everything that it lacks."""

    node_id: str = ""
    node_name: str = ""
    lacks: tuple[str, ...] = ()


class AllocMetric(Wire, frozen=True, kw_only=True):
    """What the scheduler found for one group."""

    #: all registered nodes; those in the pool and the datacenters; and of these, the ones that take no new work now, by
    #: state: down, disconnected, initializing, ineligible, draining.
    nodes_registered: int = 0
    nodes_in_datacenters: int = 0
    nodes_not_ready: dict[str, int] = {}
    nodes_evaluated: int = 0
    nodes_filtered: int = 0
    nodes_in_pool: int = 0
    nodes_available: dict[str, int] = {}
    class_filtered: dict[str, int] = {}
    #: reason -> nodes that it removed, as the first or only reason, e.g. "missing drivers", "${attr.cpu.arch} = arm64".
    constraint_filtered: dict[str, int] = {}
    #: how many of the filtered nodes were excluded by their computed class, without a check of the single node.
    nodes_class_ineligible: int = 0
    nodes_exhausted: int = 0
    class_exhausted: dict[str, int] = {}
    #: dimension -> nodes that have too little of it: cpu, memory, disk, cores, ports, "port 8080", allocations.
    dimension_exhausted: dict[str, int] = {}
    #: for each dimension of the namespace's quota that has too little room, its use and its limit in plain words.
    quota_exhausted: tuple[str, ...] = ()
    score_meta_data: tuple[NodeScore, ...] = ()
    allocation_time_ns: int = 0
    #: further placements of the group that failed for the same reason.
    coalesced_failures: int = 0
    nearest_miss: NearestMiss | None = None
    #: single changes that would allow a placement, in plain words.
    suggestions: tuple[str, ...] = ()
    #: the pool of the job; only in lists of evaluations that a server sends, and never stored.
    node_pool: str = ""
