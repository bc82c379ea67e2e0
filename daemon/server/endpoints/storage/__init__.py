"""Handlers for volumes, backups and uploads."""
