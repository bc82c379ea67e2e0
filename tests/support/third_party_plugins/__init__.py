"""Plugins as third parties write them, good and bad ones."""
