"""All limits of the package, each with its reason. Pure.

Theory: all data from the network has a named limit, so that no peer can decide how much memory is used.

Source: memberlist's July 2026 hardening for the limits on streams; serf for event and query sizes.
"""

PACKET_BYTES_MAX = 1400
"""One UDP packet with all headers. It fits into an Ethernet frame, with room for the headers of tunnels."""

NAME_BYTES_MAX = 128
"""A member's name: letters, digits, dots, dashes and underscores."""

META_BYTES_MAX = 512
"""A member's encoded tags. An `alive` message must fit into one packet."""

LABEL_BYTES_MAX = 200
"""The cluster's label. It precedes each packet, and encryption authenticates it."""

COMPOUND_PARTS_MAX = 255
"""Messages in one packet. The count is one byte."""

STREAM_BYTES_MAX = 20 * 1024 * 1024
"""One stream frame: the state of about 80,000 members."""

STREAM_PLAIN_BYTES_MAX = 40 * 1024 * 1024
"""A stream frame after decompression. Decompression stops at this size, whatever size the input declares."""

STREAM_ENTRIES_MAX = 1 << 20
"""Members in one push/pull."""

STREAMS_INBOUND_MAX = 128
"""Inbound streams that are served at the same time. Further ones are closed immediately."""

STREAM_BUFFERED_BYTES_MAX = 64 * 1024 * 1024
"""Incomplete frames of all inbound streams together."""

BROADCASTS_MAX = 4096
"""Intents, queries and events in the queue. The limit is enforced when one is added."""

RUMOURS_MAX = 1024
"""Reports and intents about members that are not known yet, one for each name. The oldest is dropped first."""

RUMOUR_S = 300.0
"""Seconds for which such a report is kept."""

TOMBSTONES_MAX = 4096
"""Members that are kept after they died or left. Above this number, the oldest are removed early."""

RELAYED_PROBES_MAX = 1024
"""Probes in progress for other members. Further requests are dropped."""

EVENT_SLOTS = 512
"""Lamport times that are remembered for user events, and for queries, to recognise repeated ones."""

EVENT_SLOT_ENTRIES_MAX = 64
"""Different events (or queries) that are remembered for one Lamport time."""

EVENTS_WAITING_MAX = 128
"""User events that wait to be sent, when a program wants to send another one. With more, the newest would overtake the
others by so many Lamport times that their receivers would take them for old ones."""

EVENT_BYTES_MAX = 512
"""Name and payload of a user event."""

QUERY_BYTES_MAX = 1024
"""Name and payload of a query, or of one reply."""

QUERIES_OPEN_MAX = 256
"""Queries of this member that wait for replies."""

FEED_EVENTS_MAX = 1024
"""Unread events of one reader. Above this number they are dropped, and the reader must read the member table again."""

DATAGRAMS_PER_TURN = 256
"""Packets that are read from the socket before timers and other tasks run."""

LATE_S = 0.25
"""Seconds. If a timer is later than this, the process was stopped, got no CPU time, or collected garbage."""

PAUSED_S = 5.0
"""Seconds. A pause of this length is always logged, even if a short delay was logged just before."""

INCARNATION_MAX = (1 << 53) - 1
"""Higher incarnations and Lamport times are rejected. No real counter gets this far, and refutations need room."""

SNAPSHOT_BYTES_MIN = 128 * 1024
"""A smaller snapshot is not compacted."""

SNAPSHOT_MEMBER_BYTES = 256
"""A snapshot with more bytes than this for each member is compacted."""

SNAPSHOT_LINES_PENDING_MAX = 65_536
"""Lines that wait for a slow disk. Above this number, the file is written again from the member table."""

CONDITIONS_TOLD_MAX = 1024
"""Lasting conditions that the log has reported, one for each kind and member. The oldest is forgotten first."""
