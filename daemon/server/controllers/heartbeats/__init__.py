"""Decides when a node that has stopped sending heartbeats counts as down."""
