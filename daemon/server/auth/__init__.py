"""Authenticates callers: the keys of agents and operators, and the secrets of nodes."""
