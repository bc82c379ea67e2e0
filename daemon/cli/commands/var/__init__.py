"""The commands that begin with `encamp var`."""
