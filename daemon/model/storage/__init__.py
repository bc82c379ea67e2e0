"""Volumes, their backups, and what tasks mount. Pure."""
