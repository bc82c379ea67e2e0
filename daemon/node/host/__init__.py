"""Examines the machine for `cluster init`, `join` and `status`. It changes nothing: the settings are the operator's."""
