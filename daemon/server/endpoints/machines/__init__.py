"""Handlers for servers and nodes: how they join, report and leave."""
