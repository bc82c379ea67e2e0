"""Finds the objects that the words of a command line mean."""
