"""What a command writes to its terminal, and asks there."""
