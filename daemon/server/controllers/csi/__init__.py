"""CSI on the servers: `rules` and `results` decide, and `controller` stores what they decide."""
