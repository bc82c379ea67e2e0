"""How a command reaches its cluster."""
