"""Checkers of the five guarantees. They judge by the simulated world, and never by encamp's opinion of it."""
