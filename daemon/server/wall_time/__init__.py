"""Relates the cluster's time to the wall clock."""
