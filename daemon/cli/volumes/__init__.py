"""What the commands for volumes and backups share."""
