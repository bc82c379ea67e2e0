"""The commands that begin with `encamp volume`."""
