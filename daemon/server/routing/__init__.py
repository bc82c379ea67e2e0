"""Routes a request to the region, server or node that must answer it."""
