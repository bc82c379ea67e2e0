"""Rehearsals: what may be copied, the copy, its plan, its progress, and the controller."""
