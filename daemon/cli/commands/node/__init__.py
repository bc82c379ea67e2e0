"""The commands that begin with `encamp node`."""
