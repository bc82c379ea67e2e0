"""Helper processes of an agent: how all of them are started, watched and stopped."""
