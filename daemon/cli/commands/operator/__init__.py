"""The commands that begin with `encamp operator`."""
