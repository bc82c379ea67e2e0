"""Timeouts of calls, for each chain of calls, the outermost first. Pure.

Theory: a process that forwards a call gives it less time than it has itself (`inner_s`). So its caller gets a useful
error instead of a timeout.
"""

import math

#: the interval of a node's heartbeats, and the time without one after which it counts as down. That leaves time for two
#: failed heartbeats and a failover.
BEAT_S = 3.0
EXPIRY_S = 10.0
START_MAX_S = 600.0
#: the most heartbeats that all nodes together send in a second: a tenth of what one processor can take. If there are
#: more nodes, each of them sends its heartbeats less often. It then counts as down so much later, unless a server has
#: seen the end of its connection: from that moment on, a node has EXPIRY_S to return.
BEATS_PER_S = 500
#: the shortest and the longest time between two reports of a node about its allocations.
REPORT_S = 0.2
REPORT_MAX_S = 1.0
#: calls of a node: a heartbeat, its registration, its reports.
NODE_BEAT_CALL_S = 2.5
NODE_REGISTER_CALL_S = 5.0
NODE_REPORT_CALL_S = 15.0
#: the last heartbeat of an agent that stops. It delays the exit while no server leads, but must outlast an election.
NODE_STOP_CALL_S = 4.0
#: how a node learns what it shall run. Its query waits for changes, and for a lagging server to catch up with the node.
NODE_WATCH_S = 60.0
NODE_WATCH_CALL_S = 75.0
NODE_FETCH_CALL_S = 30.0
CATCH_UP_S = 5.0
#: the longest time that a client waits before it fails over from a server without a leader. After a long outage, a new
#: leader allows this long for each other server before it expires a node's heartbeats.
FAILOVER_MAX_S = 30.0

#: how long a server waits for a leader, if its caller's timeout allows.
LEADER_WAIT_S = 8.0
#: the longest time that a server waits for an answer: a blocking query may take five minutes.
ANSWER_S = 330.0
#: how long a former leader has to answer requests that it received as the leader.
REPLACED_S = 1.0
#: a follower that has no message from the leader for this long assumes that it has lost contact: an election takes
#: about two seconds.
LOST_S = 4.0
#: a leader sends messages many times a second. After this long without one, a pending answer may be lost together with
#: the leader.
SILENT_S = 1.0
#: a follower whose state is so far behind the log stops answering nodes from it.
LAG_S = 2.0
#: how long a server waits for a node's answer, e.g. to a restart that waits for a kill timeout.
TO_NODE_CALL_S = 60.0
#: a node asks another one for data, through the servers.
NODE_DISK_CALL_S = 70.0

#: the part of a caller's time that is reserved for the way back of the answer.
_SHARE = 0.2
_SHARE_MAX_S = 1.0


def beat_interval_s(nodes: int, least_s: float = BEAT_S) -> float:
    """Seconds between two heartbeats of a node, in a cluster of so many nodes."""
    return max(least_s, math.ceil(2 * nodes / BEATS_PER_S) / 2)


def lag_max_s(nodes: int) -> float:
    """The lag at which a follower sends its nodes elsewhere. It grows as the interval of heartbeats does: thousands of
    nodes that fail over cost more than a busy moment of their server."""
    return LAG_S * beat_interval_s(nodes) / BEAT_S


def report_interval_s(beat_s: float) -> float:
    """Seconds between two reports of a node. It grows as the interval of heartbeats does: each report is a write."""
    return min(max(REPORT_S, REPORT_S * beat_s / BEAT_S), REPORT_MAX_S)


def inner_s(outer_s: float) -> float:
    """The timeout for a call that is made in order to answer another call."""
    return outer_s - min(outer_s * _SHARE, _SHARE_MAX_S)
