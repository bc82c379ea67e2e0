"""What the scheduler takes and yields, and the limits that it keeps. Pure."""
