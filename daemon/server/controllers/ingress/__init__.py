"""The leader's part of ingress: what the ingress nodes serve, and the certificates of routes."""
