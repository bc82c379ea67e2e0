"""Runs restic, which stores the backups of volumes and of the state."""
