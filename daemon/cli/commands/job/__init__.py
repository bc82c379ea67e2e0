"""The commands that begin with `encamp job`."""
