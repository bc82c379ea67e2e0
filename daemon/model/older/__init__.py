"""The forms in which versions before 0.6 have stored their facts; see docs/decisions/old-data.md. Pure.

No other code reads a sentence or a task's events to decide something. The replay of the log calls these functions, so
their results never change.
"""
