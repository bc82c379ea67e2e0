"""What the servers decide about tasks with a `vault` block, with a real Vault and without. Pure."""
