"""Lets users reach the ports and files of running tasks: `encamp forward` and `encamp cp`."""
