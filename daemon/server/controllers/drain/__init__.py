"""Node drains: the rules, and the controller that applies them."""
