"""Work that ends: launches, one-off runs and batch work. Pure."""
