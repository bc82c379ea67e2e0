"""Copies the objects of a Nomad cluster into encamp."""
