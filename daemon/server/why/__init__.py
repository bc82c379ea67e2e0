"""Explains why a job does not run as it should: the answer of `job why`."""
