"""The node's part of the private network (docs/decisions/private-network.md)."""
