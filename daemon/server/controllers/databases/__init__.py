"""Replicated databases: their records, leases and standbys."""
