"""How commands find, read and merge the logs of tasks."""
