"""Autopilot: promotes new servers, removes dead ones, and raises the feature level."""
