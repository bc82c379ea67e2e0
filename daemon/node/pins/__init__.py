"""Pins on a node: pins and fetches images for submissions, and lets go of those that no job needs."""
