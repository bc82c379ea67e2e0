"""The feature level from which each rule applies to the entries of the log. Pure.

Theory: a server replays the entries after its snapshot, whichever version has written them. Each entry must do what it
did then: a newer rule could refuse what was acknowledged, or give servers with different snapshots different states.
So these numbers never change, and none is removed.
"""

CALENDAR = 2

CARRIED_SOURCES = 3
CSI = 3
SCOPE_CHECKS = 3

BINDINGS = 4
DELETED_ENDED_JOBS = 4
FAILURES = 4
FORMER_NODES = 4
GRACEFUL_PURGES = 4
HTTPS = 4
KEPT_REVERTS = 4
LAST_SUCCESS = 4
NODE_RESTARTS = 4
QUOTA_OF_STOPS = 4

BUDGET = 5
DELETED_LEFTOVERS = 5
LOG_ARCHIVE = 5
MOVED_ADDRESSES = 5
OUTAGES = 5
PAUSES = 5
PURGED_CERTIFICATES = 5
RECENT_FAILURES = 5
SUSPECTS = 5

EVENT_KINDS = 6
KEPT_WORK = 6
LATEST_RUNS = 6
PATHS = 6
PINS = 6
STOP_RECORDS = 6

ABANDONED_SNAPSHOTS = 7
CONVERTED_DATA = 7
GUARDED_PORTS = 7
KEPT_VALUES = 7
RELEASE_RECORDS = 7
RESUMED_WORK = 7
ROUTE_ERRORS = 7
SEPARATE_VALUES = 7
