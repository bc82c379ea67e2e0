"""Plans the moves of `operator rebalance`."""
