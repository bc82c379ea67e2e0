"""Health, failures, alerts, logs and usage. Pure."""
