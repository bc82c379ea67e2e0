"""The commands that begin with `encamp acl`."""
