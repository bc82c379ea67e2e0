"""What commands do for a Compose project, besides translating it (daemon/compose)."""
