"""The commands that begin with `encamp server`."""
