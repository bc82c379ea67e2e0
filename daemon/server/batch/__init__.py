"""Batch work on the servers: its job file, its status, and its retries."""
