"""Handlers for services, routes and networks."""
