"""Translates what agents before 0.6 send, and what their data holds, into the facts that are recorded now. Pure.

No other code reads a sentence or a task's events to decide something.
"""
