"""Paces the replacement of allocations when many nodes are lost at once."""
