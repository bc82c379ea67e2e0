"""AutopilotConfig: the settings by which the leader manages the servers; operators change them at run time. Pure."""

from daemon.model.base import NS_PER_S, Wire


class AutopilotConfig(Wire, frozen=True, kw_only=True):
    """When a server gets its vote, when it counts as healthy, and when it is removed."""

    #: whether dead servers are removed at all.
    cleanup_dead_servers: bool = True
    #: the leader has heard from a healthy server within this time.
    last_contact_threshold_ns: int = NS_PER_S
    #: a healthy server is at most this many log entries behind.
    max_trailing_logs: int = 250
    #: a new server gets its vote after it was healthy for this long without interruption.
    server_stabilization_time_ns: int = 10 * NS_PER_S
    #: a server that was silent for this long is removed if another server has replaced it.
    replaced_server_threshold_ns: int = 5 * 60 * NS_PER_S
    #: a server that was silent for this long is removed even if no other server has replaced it.
    dead_server_last_contact_threshold_ns: int = 24 * 3600 * NS_PER_S
    #: removals never leave fewer voters than this, and never fewer than three.
    min_quorum: int = 0
    create_index: int = 0
    modify_index: int = 0
