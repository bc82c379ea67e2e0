"""What the servers track about nodes: heartbeats, connections, reports, and which nodes must be notified."""
