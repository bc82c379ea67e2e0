"""Garbage collection of ended evaluations, allocations, deployments, jobs and nodes."""
