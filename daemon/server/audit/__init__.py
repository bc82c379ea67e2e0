"""The audit log: which requests are recorded, their lines, and the files."""
