"""Scales groups to their targets."""
