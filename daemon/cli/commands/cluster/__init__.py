"""The commands that begin with `encamp cluster`."""
