"""What Django searches for further commands."""
