"""The usage history of a node and its tasks."""
