"""Fetches uploaded images and folders from the servers."""
