"""Hooks: the steps that run before a task or allocation starts, while it runs, and when it stops."""
