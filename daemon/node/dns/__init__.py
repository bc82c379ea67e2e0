"""The node's name server, which finds services by DNS."""
