"""The helper process that sends one notification, so that no library or receiver can block a server."""
