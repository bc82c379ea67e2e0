"""Pins on the servers: which nodes to ask about an image, the steps of admission, and what nodes must keep."""
