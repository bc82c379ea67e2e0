"""Handlers for jobs, their versions, allocations and launches."""
