"""Dynamic host volumes on their node: made, kept ready and removed as the servers' records say."""
