"""Dynamic host volumes on the servers: their placement, moves, backups and restores."""
