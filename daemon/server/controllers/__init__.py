"""The leader's controllers, each with its pure core. `daemon/server/leader.py` lists and runs them."""
