"""The node's part of the service mesh: it keeps the routing table of the proxy (`daemon/proxy`) up to date."""
