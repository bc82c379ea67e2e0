"""Handlers for tokens, keys, logins and secrets."""
