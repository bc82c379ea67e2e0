"""The commands that begin with `encamp alloc`."""
