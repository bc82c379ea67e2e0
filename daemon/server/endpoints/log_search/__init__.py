"""Searches the logs of a job on their nodes, for `job grep` and both UIs."""
