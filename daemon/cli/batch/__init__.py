"""What the commands of batch work share."""
