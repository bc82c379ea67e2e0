"""Logins: verifies the tokens of identity providers, and finds the rights that binding rules give them."""
