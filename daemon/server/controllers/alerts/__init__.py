"""Alerts: what is wrong in the cluster, and the notifications about it."""
