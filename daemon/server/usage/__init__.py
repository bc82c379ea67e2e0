"""What a server makes of the usage histories of nodes."""
