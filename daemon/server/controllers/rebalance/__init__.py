"""Carries out a rebalance: the rules, and the controller that applies them."""
