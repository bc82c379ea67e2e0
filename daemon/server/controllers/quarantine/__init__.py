"""Quarantine of nodes on which tasks keep failing: failure scores, rules, and their controller."""
