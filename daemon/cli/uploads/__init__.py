"""Uploads images and folders to the servers."""
