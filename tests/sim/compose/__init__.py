"""The plan `compose`: releases of a Compose project, in which a deadline passes and a machine fails."""
