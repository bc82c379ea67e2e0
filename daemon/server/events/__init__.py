"""The event stream: its topics, and the buffer of recent changes."""
